"""How machines join and leave a cluster without interrupting their apps."""
