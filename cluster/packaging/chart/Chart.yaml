apiVersion: v2
name: annal
description: A replicated event store, with TLS, authentication, rolling upgrades and continuous backup
version: 2.0.0-dev
appVersion: 2.0.0-dev
