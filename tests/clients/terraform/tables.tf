# Lease tables as people declare them. tables.py applies this file, changes `step`, imports and destroys.

locals {
  provisioned = var.step != 2
  full        = var.step == 2
}

resource "aws_dynamodb_table" "leases" {
  name           = "${var.name}-leases"
  hash_key       = "leaseKey"
  billing_mode   = local.provisioned ? "PROVISIONED" : "PAY_PER_REQUEST"
  read_capacity  = local.provisioned ? 5 * var.step : null
  write_capacity = local.provisioned ? 10 : null
  table_class    = local.full ? "STANDARD_INFREQUENT_ACCESS" : "STANDARD"
  tags           = local.full ? { team = "lake" } : { team = "river", stage = "test" }

  deletion_protection_enabled = local.full

  attribute {
    name = "leaseKey"
    type = "S"
  }

  attribute {
    name = "leaseOwner"
    type = "S"
  }

  global_secondary_index {
    name            = "LeaseOwnerToLeaseKeyIndex"
    hash_key        = "leaseOwner"
    range_key       = "leaseKey"
    projection_type = "KEYS_ONLY"
    read_capacity   = local.provisioned ? var.step : null
    write_capacity  = local.provisioned ? 2 : null
  }
}

resource "aws_dynamodb_table" "locks" {
  name         = "${var.name}-locks"
  hash_key     = "lockKey"
  billing_mode = "PAY_PER_REQUEST"

  attribute {
    name = "lockKey"
    type = "S"
  }

  ttl {
    attribute_name = "expireAt"
    enabled        = !local.full
  }

  point_in_time_recovery {
    enabled = !local.full
  }

  server_side_encryption {
    enabled = !local.full
  }

  on_demand_throughput {
    max_read_request_units  = 100 * var.step
    max_write_request_units = 50
  }

  warm_throughput {
    read_units_per_second  = 12000 + var.step
    write_units_per_second = 5000
  }
}

# Its index is replaced in each step.
resource "aws_dynamodb_table" "plain" {
  name           = "${var.name}-plain"
  hash_key       = "key"
  billing_mode   = "PAY_PER_REQUEST"
  stream_enabled = false

  attribute {
    name = "key"
    type = "S"
  }

  attribute {
    name = "owner"
    type = "S"
  }

  global_secondary_index {
    name            = "owners-${var.step}"
    hash_key        = "owner"
    range_key       = "key"
    projection_type = "KEYS_ONLY"
  }
}

data "aws_dynamodb_table" "leases" {
  name = aws_dynamodb_table.leases.id
}
