import os
from contextlib import asynccontextmanager, closing

import sales
from box_office import BoxOffice
from fastapi import FastAPI, Request, Response


@asynccontextmanager
async def lifespan(_app):
    with closing(BoxOffice("tickets.db")) as office:
        yield {"office": office}


app = FastAPI(lifespan=lifespan)


@app.post("/{customer}/{seat}")
def sell(customer: str, seat: str, request: Request):
    return Response(status_code=201 if sales.sell(request.state.office, seat, customer) else 409)


@app.get("/health")
def health(request: Request):
    status = 200 if sales.is_healthy(request.state.office) else 503
    return Response(status_code=status, headers={"Worker": str(os.getpid())})
