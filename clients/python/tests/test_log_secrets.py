import pytest

from taskd._lease import logger


def test_the_log_has_no_secrets_of_urls(caplog: pytest.LogCaptureFixture) -> None:
    error = RuntimeError("GET https://ann:hush@shop.test/a?api_key=hush&page=2 failed")
    error.__cause__ = OSError("no answer from /maps?q=Oslo&key=hush (refused)")
    logger.warning("run %s has failed", "0:1", exc_info=error)
    logger.warning("a call has failed: %s", error)
    assert "hush" not in caplog.text
    assert caplog.text.count("GET https://shop.test/a?api_key=[redacted]&page=2 failed") == 2
    assert "/maps?q=Oslo&key=[redacted] (refused)" in caplog.text
