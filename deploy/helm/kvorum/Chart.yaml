apiVersion: v2
name: kvorum
description: A distributed key-value store of the Dynamo family that speaks the Redis protocol.
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
keywords: [database, key-value, redis]
