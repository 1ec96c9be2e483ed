import sys

from fencepost_harness.paths import INTEROP

# backup/test_s3.py, which starts SeaweedFS, imports from that folder. It is no package.
sys.path.append(str(INTEROP / 'exactly_once'))
