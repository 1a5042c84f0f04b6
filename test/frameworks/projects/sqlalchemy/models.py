"""The models that the guide assumes for Flask and FastAPI. As a program, this file creates their tables."""

import os

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Order(Base):
    __tablename__ = "shop_order"
    shipped: Mapped[bool] = mapped_column(default=False)


class Invoice(Base):
    __tablename__ = "shop_invoice"
    order_id: Mapped[int]


if __name__ == "__main__":
    Base.metadata.create_all(create_engine(os.environ["DATABASE_URL"]))
