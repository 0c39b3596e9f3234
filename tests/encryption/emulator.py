"""moto on the loopback interface, as AWS KMS, STS and S3."""

import json
import logging
from collections import Counter
from threading import Event, Thread

from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug import Response
from werkzeug.serving import make_server

from aws_clients import aws_client
from cluster import KEY


class Moto:
    """All instances in one process share their keys and buckets."""

    def __init__(self):
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        # The number of requests for each operation of KMS.
        self.calls = Counter()
        # An HTTP status and an error name, with which KMS answers every request. moto cannot produce most errors.
        self.failure = None
        # Access key ids that no service knows.
        self.unknown_ids = set()
        # Requests to KMS hang while this is cleared.
        self.responding = Event()
        self.responding.set()
        self.services = DomainDispatcherApplication(create_backend_app)
        self.server = make_server("127.0.0.1", 0, self.serve, threaded=True)
        self.url = f"http://127.0.0.1:{self.server.port}"
        Thread(target=self.server.serve_forever, daemon=True).start()

    def serve(self, request, respond):
        # moto looks for the action of an unsigned request only in its body. AWS also accepts it in the query.
        if "Action=AssumeRoleWithWebIdentity" in request["QUERY_STRING"]:
            return create_backend_app("sts")(request, respond)
        if any(key_id in request.get("HTTP_AUTHORIZATION", "") for key_id in self.unknown_ids):
            return Response(json.dumps({"__type": "UnrecognizedClientException"}), 403)(request, respond)
        service, _, operation = request.get("HTTP_X_AMZ_TARGET", "").partition(".")
        if service == "TrentService":
            self.calls[operation] += 1
            self.responding.wait()
            if failure := self.failure:
                status, name = failure
                return Response(json.dumps({"__type": name}), status)(request, respond)
        return self.services(request, respond)

    def client(self, service):
        return aws_client(service, self.url)

    def create_key(self):
        """The ARN of a new KMS key."""
        return self.client("kms").create_key()["KeyMetadata"]["Arn"]

    def connect(self, cluster, name="aws", key=KEY):
        """Gives the cluster a connection to this server."""
        options = ["--url", self.url, "--region", "us-east-1", "--key-id", key[0]]
        cluster.run("connection", "create", name, *options, given=key[1])

    def close(self):
        self.server.shutdown()
        self.server.server_close()
