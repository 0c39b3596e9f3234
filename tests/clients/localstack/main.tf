# A stack as people declare it for LocalStack.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

data "aws_caller_identity" "current" {}

locals {
  role = "arn:aws:iam::${data.aws_caller_identity.current.account_id}:role/firehose"
}

resource "aws_kinesis_stream" "events" {
  name             = "events"
  shard_count      = 2
  retention_period = 48
  tags             = { stage = "test" }
}

resource "aws_kinesis_stream_consumer" "billing" {
  name       = "billing"
  stream_arn = aws_kinesis_stream.events.arn
}

resource "aws_kinesis_video_stream" "door" {
  name        = "door"
  device_name = "camera"
  tags        = { stage = "test" }
}

resource "aws_dynamodb_table" "checkpoints" {
  name         = "checkpoints"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "leaseKey"
  tags         = { stage = "test" }

  attribute {
    name = "leaseKey"
    type = "S"
  }

  ttl {
    attribute_name = "expires"
    enabled        = true
  }
}

resource "aws_lambda_event_source_mapping" "mail" {
  event_source_arn       = aws_kinesis_stream.events.arn
  function_name          = "mail"
  starting_position      = "TRIM_HORIZON"
  maximum_retry_attempts = 2
}

resource "aws_kinesis_firehose_delivery_stream" "archive" {
  name        = "archive"
  destination = "extended_s3"

  kinesis_source_configuration {
    kinesis_stream_arn = aws_kinesis_stream.events.arn
    role_arn           = local.role
  }

  extended_s3_configuration {
    bucket_arn = "arn:aws:s3:::lake"
    role_arn   = local.role
  }
}

output "account" {
  value = data.aws_caller_identity.current.account_id
}
