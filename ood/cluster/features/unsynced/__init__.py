"""Files that an app wrote on one member, and that the member which took it over never got."""
