import os


def add_to(app):
    """Makes each response of a Flask application name its worker process."""

    @app.after_request
    def name_worker(response):
        response.headers["Worker"] = str(os.getpid())
        return response
