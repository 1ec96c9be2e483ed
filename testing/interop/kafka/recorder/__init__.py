"""Records what Apache Kafka writes and answers. record.py in the folder above runs it."""
import sys

from fencepost_harness.paths import ROOT

# The probe of the conformance suite is not in a package.
sys.path.append(str(ROOT / 'testing/conformance'))
