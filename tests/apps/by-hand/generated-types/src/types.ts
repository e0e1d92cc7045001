// Written at each start.
