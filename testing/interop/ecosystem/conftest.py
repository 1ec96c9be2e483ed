import pytest

from .brokers import Brokers


@pytest.fixture(params=['standalone', 'cluster'])
def brokers(lab, request):
    return Brokers(lab, is_cluster=request.param == 'cluster')
