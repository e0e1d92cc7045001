"""Sends notifications by email, and to chats, webhooks and programs."""
