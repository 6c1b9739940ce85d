"""The fake service itself, where a fault in it would make other tests fail by chance."""

import socket
from urllib.parse import urlsplit


def test_ignores_a_request_whose_caller_was_killed_between_its_headers_and_its_body(service):
    service.queues["orders"] = {}
    with socket.create_connection(("127.0.0.1", urlsplit(service.url).port)) as caller:
        caller.sendall(b"POST /queues/orders/deliveries HTTP/1.1\r\nContent-Length: 10\r\n\r\n")
        caller.shutdown(socket.SHUT_WR)
        assert caller.recv(1) == b""
    assert (service.calls, service.errors) == ([], [])
