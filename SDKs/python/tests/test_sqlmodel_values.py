"""Rows of SQLModel, which are both pydantic models and objects of a session."""

import json

import pytest

import flotilla
from flotilla._codec import ANY, Codec

sqlmodel = pytest.importorskip("sqlmodel")


class Team(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    heroes: list["Hero"] = sqlmodel.Relationship()


class Hero(sqlmodel.SQLModel, table=True):
    team_id: int = sqlmodel.Field(primary_key=True, foreign_key="team.id")


@pytest.mark.parametrize("codec", [ANY, Codec(Team)])
def test_a_committed_row_is_loaded_while_its_session_is_open_and_refused_afterwards(codec):
    Team.metadata.create_all(engine := sqlmodel.create_engine("sqlite://"))
    with sqlmodel.Session(engine) as session:
        session.add(team := Team(id=1))
        session.commit()
        assert json.loads(codec.encode(team)) == {"id": 1}
        session.commit()
    engine.dispose()
    with pytest.raises(flotilla.Unencodable, match=r"session\.refresh"):
        codec.encode(team)


def test_the_loss_of_a_loaded_relationship_is_logged(caplog):
    Codec(Team, "a team").encode(Team(id=1, heroes=[Hero(team_id=1)]))
    assert "at heroes: it is not a field" in caplog.text
