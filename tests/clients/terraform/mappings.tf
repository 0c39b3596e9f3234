# Event source mappings as people declare them. mappings.py applies this file, changes `step`, imports and destroys.

locals {
  full = var.step == 2
}

resource "aws_kinesis_stream" "orders" {
  name        = var.name
  shard_count = 1
}

resource "aws_kinesis_stream" "dead" {
  name        = "${var.name}.dead"
  shard_count = 1
}

resource "aws_lambda_event_source_mapping" "mail" {
  event_source_arn  = aws_kinesis_stream.orders.arn
  function_name     = "arn:aws:lambda:eu-central-1:000000000000:function:${var.name}-mail"
  starting_position = "LATEST"

  enabled                            = !local.full
  batch_size                         = local.full ? 500 : 100
  maximum_batching_window_in_seconds = local.full ? 5 : 0
  parallelization_factor             = local.full ? 4 : 1
  maximum_retry_attempts             = local.full ? 2 : -1
  maximum_record_age_in_seconds      = local.full ? 3600 : -1
  bisect_batch_on_function_error     = local.full
  function_response_types            = local.full ? ["ReportBatchItemFailures"] : []
  tags                               = local.full ? { team = "lake" } : { team = "river", stage = "test" }

  dynamic "destination_config" {
    for_each = local.full ? [1] : []
    content {
      on_failure {
        destination_arn = aws_kinesis_stream.dead.arn
      }
    }
  }

  dynamic "filter_criteria" {
    for_each = local.full ? [1] : []
    content {
      filter {
        pattern = jsonencode({ data = { type = ["paid"] } })
      }
    }
  }
}

resource "aws_lambda_event_source_mapping" "crm" {
  event_source_arn            = aws_kinesis_stream.orders.arn
  function_name               = var.step == 1 ? "${var.name}-crm" : "arn:aws:lambda:eu-central-1:000000000000:function:${var.name}-crm:live"
  starting_position           = "AT_TIMESTAMP"
  starting_position_timestamp = "2026-01-02T03:04:05Z"
  maximum_retry_attempts      = 3

  dynamic "destination_config" {
    for_each = [[], ["arn:aws:sqs:eu-central-1:000000000000:${var.name}-queue"], ["arn:aws:s3:::${var.name}"]][var.step - 1]
    content {
      on_failure {
        destination_arn = destination_config.value
      }
    }
  }
}
