"""The gRPC calls that a node serves, read from its source, so that tests of every call also cover new ones."""

import glob
import os
import re

from grpc_client import SCHEMA_DIRECTORY


def find_calls():
    """Returns the path of each call by the name of its struct grpc_method."""
    source = ""
    for path in sorted(glob.glob(os.path.join(SCHEMA_DIRECTORY, "*.[ch]"))):
        with open(path, encoding="utf-8") as file:
            source += file.read()
    services = dict(re.findall(r'#define (KURRENT_\w+) +"(/.*/)"', source))
    found = re.findall(r'struct grpc_method kurrent_(\w+) =\s*{\s*\.path = (\w+)\s+"(\w+)"', source)
    calls = {name: services[service] + method for name, service, method in found}
    found = re.findall(r'struct grpc_method kurrent_(\w+) =\s*\w+\(\s*"(\w+)"', source)  # defined by a macro
    calls |= {name: services["KURRENT_PERSISTENT"] + method for name, method in found}
    if missing := set(re.findall(r"\bX\(kurrent_(\w+)\)", source)) - set(calls):
        raise LookupError(f"cannot find the paths of these calls: {sorted(missing)}")
    return calls


CALLS = find_calls()
