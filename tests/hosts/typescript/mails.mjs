/** What the README's section on web services takes as given. */

import { connect } from "@annal/client";
import express from "express";

export const store = connect();
store.process("mails", { categories: "Order" }, (order) => console.log("confirming", order.data.total));

export const app = express();
app.use((_request, response, next) => {
  response.set("Worker", String(process.pid));
  next();
});
