"""Generated requests through a whole service: rules, app and client must all read them alike."""
