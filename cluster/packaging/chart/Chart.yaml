apiVersion: v2
name: annal
description: A replicated event store, with TLS, authentication, rolling upgrades and continuous backup
version: 1.3.0
appVersion: 1.3.0
