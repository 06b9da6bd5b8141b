"""The application's side of `resumableFetch`. tests/frameworks/network tests both sides
together.
"""

import time

import httpx
import pytest

from kit import until

CONTINUED = "Streamkeeper-Answer"


def write(method, url, body=""):
    """Writes to a stream that has no writer. Returns its incarnation."""
    headers = {"content-type": "text/event-stream"}
    reply = httpx.request(method, url, content=body, headers=headers, trust_env=False, timeout=60)
    return reply.raise_for_status().headers.get("stream-incarnation")


@pytest.mark.parametrize(("header", "suffix"), [(CONTINUED, ":0:0"), ("Last-Event-ID", ":1")])
def test_a_dead_writer_is_noticed_although_each_client_leaves_at_once(site, header, suffix):
    site.configure(heartbeat=0.5, dead_after=2)
    incarnation = write("PUT", site.answers.url(site.name), "data: 1\n\ndata: 2\n\n")
    site.resume(headers={header: incarnation + suffix}).has(b"data: 2").leave()
    until(lambda: site.answers.sync_status(site.name) == "interrupted", "end")
    assert site.errors == []


def test_a_reader_whose_client_has_left_ends_at_the_writers_next_sign_of_life(site):
    site.configure(heartbeat=1, dead_after=3)
    url = site.answers.url(site.name)
    write("PUT", url, "data: 1\n\n")
    tab = site.resume(headers={CONTINUED: "new"}).has(b"data: 1")
    tab.leave()
    time.sleep(1)
    write("POST", url, "data: 2\n\n")
    time.sleep(4)
    assert site.answers.sync_status(site.name) == "running"


def test_a_writer_that_dies_before_its_response_is_noticed_during_the_wait_for_the_type(site):
    site.configure(exact=True, format="plain", heartbeat=0.9, dead_after=1)
    write("PUT", site.answers.url(site.name), ": streamkeeper\n\n")
    tab = site.resume()
    assert site.answers.sync_status(site.name) == "interrupted"
    assert b"interrupted" in tab.end().raw


def test_a_missing_answer_is_replaced_while_a_question_takes_its_name_and_lost_otherwise(site):
    def verdict():
        tab = site.resume(headers={CONTINUED: "a:0:0"}).end()
        return tab.status, tab.response.headers[CONTINUED]

    assert verdict() == (410, "lost")
    write("PUT", f"{site.answers.url(site.name)}/.next")
    assert verdict() == (410, "replaced")
