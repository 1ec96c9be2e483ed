"""A cluster whose nodes have their own networks and disks, through faults of each."""
