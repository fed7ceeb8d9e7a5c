"""Single consumers and group workers."""
