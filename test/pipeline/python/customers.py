"""The shop tells billing the addresses of its customers. Both use SQLAlchemy."""

import json
import os

import sealmq
from sealmq import postgres
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    name: Mapped[str] = mapped_column(primary_key=True)
    address: Mapped[str]


def open_sessions() -> sessionmaker[Session]:
    _, _, address = os.environ["DATABASE_URL"].partition("://")
    return sessionmaker(create_engine(f"postgresql+psycopg://{address}"))


def move_customer(session: Session, name: str, address: str) -> None:
    customer = session.get_one(Customer, name, with_for_update=True)
    customer.address = address
    postgres.send(session, "billing.addresses", json.dumps({"name": name, "address": address}), order_key=name)


def record_address(sessions: sessionmaker[Session], message: sealmq.Message) -> None:
    postgres.handle_once(sessions, message, lambda session: session.merge(Customer(**message.json())))
