def pytest_addoption(parser):
    parser.addoption('--only', action='append', default=[], help="only this test of a client's suite")
