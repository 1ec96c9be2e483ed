def pytest_addoption(parser):
    parser.addoption('--faults', help='only these faults of the part machines, separated by commas')
