/** What an error says of an address that is none: it ends up in logs. */

const assert = require("node:assert/strict");
const { it } = require("node:test");
const { inside } = require("./simulated.js");

const { parseAddress, splitNode, urlOfEnvironment } = inside("connection/address.js");

it("errors show no secrets", () => {
  for (const url of [
    "https://SECRET@db1:7001",
    "SECRET@db1:7001?session=on",
    "https://anna:SECRET?x@db1:7001",
    "annals://anna:SECRET?SECRET@db1:7001",
    "annals://anna:7@SECRET?SECRET@db1:7001",
    "annals://anna:SECRET/SECRET@db1",
    "annals://SECRET@db1",
    "annal://SECRET@db1:7001",
  ]) {
    assert.throws(
      () => parseAddress(url),
      (error) => error instanceof TypeError && !error.message.includes("SECRET"),
      url,
    );
  }
  assert.deepEqual(parseAddress("annal://t@127.0.0.1:7001").greeting, { token: "t" });
  assert.deepEqual(parseAddress("annal://db1:7001?user=a@b").greeting, { user: "a@b" });
});

it("credentials reach no other machine without TLS", () => {
  const counts = ["annal://127.0.0.1:7001", "annals://t@127.0.0.1:7001", "annal://t@127.0.0.1:7001"].map((url) => {
    const machine = new (inside("connection/machine.js").Machine)(parseAddress(url));
    machine.learnLeader("db2:7001");
    return machine.nodes.length;
  });
  assert.deepEqual(counts, [2, 2, 1]);
  assert.throws(() => parseAddress("annal://db1:7001?token=t"), /annals:/);
});

it("blanks and quotes around it are no part of it", () => {
  for (const url of [" annal://a:1, b:2\n", '"annal://a:1,b:2"', "' annal://a:1 ,b:2'"]) {
    assert.deepEqual(parseAddress(url).nodes, ["a:1", "b:2"], url);
  }
});

it("an unescaped secret appears in no error", () => {
  for (const url of [
    "annals://anna:SECRET?x=1@db1:7001",
    "annals://anna:7?SECRET=1@db1:7001",
    "annals://anna:a@SECRET?x=1@db1:7001",
    "https://anna:a@SECRET?x@db1:7001",
    "annals://db1:7001?password=a&SECRET",
    "annals://db1:7001?token=a&SECRET=1",
    "annals://db1:7001?timeout_ms=5;password=SECRET",
    "annals://db1:7001?follow=off?token=SECRET",
    "annals://db1:7001?password:SECRET",
    "annal://db1:7001&token=SECRET",
    "annals://anna:SECRET",
    "annals://SECRET",
  ]) {
    assert.throws(
      () => parseAddress(url),
      (error) => error instanceof TypeError && !error.stack.includes("SECRET"),
      url,
    );
  }
});

it("a host is one host", () => {
  for (const url of ["annal://a:1;b:2", "annal://::1:7001", "annal://a:1,annal://b:2", "annal://a b:1"]) {
    assert.throws(() => parseAddress(url), /HOST:PORT/, url);
  }
  assert.deepEqual(splitNode("[::1]:7001"), ["::1", 7001]);
});

it("a variable that is nearly the one for it is refused", () => {
  assert.equal(urlOfEnvironment({ ANNAL_URL: "annal://a:1", ANNAL_URLS: "x" }), "annal://a:1");
  assert.equal(urlOfEnvironment({ ANNAL_SERVICE_HOST: "x", ANNAL_BACKUPS: "x" }), undefined);
  for (const name of ["ANNAL_URLS", "annal_url"]) {
    assert.throws(() => urlOfEnvironment({ [name]: "annal://a:1" }), /did you mean ANNAL_URL\?/);
  }
});
