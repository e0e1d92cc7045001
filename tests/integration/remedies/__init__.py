"""Common faults, each repaired by the first remedy that ood prints."""
