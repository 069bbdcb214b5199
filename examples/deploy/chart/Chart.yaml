apiVersion: v2
name: taskd
description: A distributed task scheduler, as one server, as three or five replicas, or on Kafka
type: application
version: 0.7.0
appVersion: 0.7.0
