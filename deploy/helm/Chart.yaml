apiVersion: v2
name: streamkeeper
description: A Durable Streams server, one pod with a volume of its own
type: application
version: 0.4.0
appVersion: "0.4.0"
