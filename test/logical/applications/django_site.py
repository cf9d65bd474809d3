"""Applies the migrations of Django's own applications, forwards and back, while a thread writes through its ORM. See run.ts."""
import itertools
import os
import sys
import threading
import time

import django
from django.conf import settings

settings.configure(
    SECRET_KEY="test",
    USE_TZ=True,
    INSTALLED_APPS=["django.contrib." + name for name in "contenttypes auth sessions sites redirects flatpages admin".split()],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}},
)
django.setup()

from django.contrib.auth.models import Group, User
from django.core.management import call_command
from django.utils import timezone

STAGES = [["auth", "0005"], [], ["auth", "0007"], []]
numbers = itertools.count()


def write(stop):
    while not stop.is_set():
        n = next(numbers)
        user = User.objects.create(username=f"user{n}", last_login=timezone.now())
        User.objects.filter(username=f"user{n // 2}").update(first_name=f"{n}")
        if n % 50 == 0:
            user.groups.add(Group.objects.create(name=f"group{n}"))
        time.sleep(0.03)


def say(word):
    print(word, flush=True)
    sys.stdin.readline()


def fail(args):
    threading.__excepthook__(args)
    os._exit(1)


threading.excepthook = fail
call_command("migrate", "auth", "0001", verbosity=0)
say("installed")
for stage in STAGES:
    stop = threading.Event()
    writer = threading.Thread(target=write, args=[stop], daemon=True)
    writer.start()
    call_command("migrate", *stage, verbosity=0)
    say("migrated")
    stop.set()
    writer.join()
    say("paused")
