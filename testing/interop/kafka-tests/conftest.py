def pytest_addoption(parser):
    parser.addoption('--on', choices=('standalone', 'cluster', 'streams'), help="run the tests of Kafka's broker only on this shape, or those of Streams")
    parser.addoption('--unlisted', action='store_true', help='also run the methods that are listed only for the other shape')
    parser.addoption('--jobs', type=int, default=3, help="how many classes of Apache Kafka's tests run at once")
