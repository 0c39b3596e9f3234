# The provider, with the cluster of the test as its only endpoint.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "name" { type = string }
variable "step" { type = number }

provider "aws" {
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  skip_region_validation      = true
  max_retries                 = 3

  endpoints {
    dynamodb = var.endpoint
    kms      = var.endpoint
    firehose = var.endpoint
    kinesis  = var.endpoint
    lambda   = var.endpoint
    iam      = var.endpoint
    sts      = var.endpoint
  }
}
