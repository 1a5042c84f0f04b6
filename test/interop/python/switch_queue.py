"""Takes one step of the migration guide's "Switch a queue" with boto3. It must print nothing. A sidecar runs it."""

import json
import logging
import sys

import boto3

logging.basicConfig()
sqs = boto3.client("sqs")
step = sys.argv[1]
if step == "create":
    sqs.list_queues()
    dead = sqs.create_queue(QueueName="invoices-dead")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    policy = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 5})
    sqs.create_queue(QueueName="invoices", Attributes={"RedrivePolicy": policy})
url = sqs.get_queue_url(QueueName="invoices")["QueueUrl"]
assert url.startswith("http://127.0.0.1:")
if step == "send":
    sqs.list_queues()
    sqs.send_message(QueueUrl=url, MessageBody="order 17")
if step == "receive":
    (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    assert message["Body"] == "order 17"
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
