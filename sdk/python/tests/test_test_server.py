"""The faults of `TestServer`."""

import httpx
import pytest

import streamkeeper


def test_a_dropped_response_leaves_its_append_stored_even_after_a_kill():
    with streamkeeper.TestServer(faults=True) as server, httpx.Client(trust_env=False) as client:
        url = f"{server.url}/a"
        server.drop_response(count=2)
        assert client.put(url, json=[1]).status_code == 201
        for number in (2, 3):
            with pytest.raises(httpx.TransportError):
                client.post(url, json=number)
        assert client.post(url, json=4).status_code == 204
        server.kill()
        with pytest.raises(httpx.TransportError):
            client.get(url)
        server.start()
        assert client.get(url).json() == [1, 2, 3, 4]


def test_a_server_without_faults_names_the_option(server):
    with pytest.raises(RuntimeError, match="faults=True"):
        server.drop_response()
