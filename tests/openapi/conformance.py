"""Compares a response with the API description more strictly than OpenAPI itself does."""

import pathlib

import jsonschema
from api import Api

API = Api(pathlib.Path(__file__).resolve().parents[2])
DESCRIPTION = API.description
METHODS = {item["post"]["operationId"]: item["post"] for item in DESCRIPTION["paths"].values() if "post" in item}


def closed(schema):
    """Returns the schema with undescribed fields forbidden. The description allows them, for later versions."""
    if isinstance(schema, list):
        return [closed(part) for part in schema]
    if not isinstance(schema, dict):
        return schema
    more = {"additionalProperties": False} if "properties" in schema else {}
    return more | {key: closed(value) for key, value in schema.items()}


COMPONENTS = closed(DESCRIPTION["components"])


def mismatches(method, status, body):
    """Returns a description of each way in which the response differs from the API description."""
    operation = METHODS[method]
    if status == 200:
        schema = operation["responses"]["200"]["content"]["application/json"]["schema"]
    else:
        schema = {"$ref": "#/components/schemas/Error"}
    validator = jsonschema.Draft202012Validator(schema | {"components": COMPONENTS})
    found = [f"{error.json_path}: {error.message}" for error in validator.iter_errors(body)]
    if status != 200 and not found:
        code = body["code"]
        is_own = code in operation["x-errors"] and str(status) in operation["responses"]
        if not is_own and DESCRIPTION["x-common-errors"].get(code) != status:
            found.append(f"{code} with status {status} is not described for {method}")
    return found
