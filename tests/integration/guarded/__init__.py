"""Generated visitors at sites with every guard: nobody gets an answer that is not theirs."""
