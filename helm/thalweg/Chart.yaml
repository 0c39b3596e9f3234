apiVersion: v2
name: thalweg
description: A durable, replicated stream service with the Amazon Kinesis Data Streams API
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.27.0-0"
