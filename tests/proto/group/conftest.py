import pytest

from kits.shared_crypto import share_results


@pytest.fixture(scope="module", autouse=True)
def shared_crypto():
    with pytest.MonkeyPatch.context() as patch:
        share_results(patch.setattr)
        yield
