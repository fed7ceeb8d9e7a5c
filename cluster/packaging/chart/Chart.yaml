apiVersion: v2
name: annal
description: A replicated event store, with TLS, authentication, rolling upgrades and continuous backup
version: 0.6.0-dev
appVersion: 0.6.0-dev
