"""flotilla certs and token, on a fleet with TLS."""

import signal

from fleet import IDS, Client, CommandTest, Fleet, ids, new_directory, serve
from processes import eventually, run


class Security(CommandTest):
    @classmethod
    def setUpClass(cls):
        cls.certs = new_directory()
        run("certs", "create-ca", "--certs", cls.certs)
        for node_id in IDS:
            run("certs", "create-node", node_id, "127.0.0.1", "--certs", cls.certs)
        variables = {"FLOTILLA_CERTS": str(cls.certs)}
        cls.fleet = Fleet(cls.addClassCleanup, options=["--certs", cls.certs], variables=variables)

    def client(self, http, *, name=None, token=None):
        """A client without the administrator's certificate."""
        directory = new_directory()
        for file in ["ca.crt", *([f"client-{name}.crt", f"client-{name}.key"] if name else [])]:
            (directory / file).symlink_to(self.certs / file)
        return Client(http, {"FLOTILLA_CERTS": str(directory)} | ({"FLOTILLA_TOKEN": token} if token else {}))

    def until_refused(self, client, reason):
        eventually(lambda: self.assertIn(reason, client.run("workflow", "list", status=1).errors))

    def test_the_list_names_the_owner_of_each_certificate(self):
        listed = run("certs", "list", "--certs", self.certs).output
        for node_id in IDS:
            self.assertRegex(listed, rf"node-{node_id}\.crt +node {node_id} of .*127\.0\.0\.1")

    def test_a_client_certificate_has_its_role_until_it_is_revoked(self):
        run("certs", "create-client", "ann", "--role", "reader", "--certs", self.certs)
        clients = {node.id: self.client(node.http, name="ann") for node in self.fleet}
        for node_id, client in clients.items():
            self.assert_has(client.json("status"), node=node_id)
            self.assertIn("reader", client.run("fleet", "resume", status=1).errors)
        run("certs", "revoke", "ann", "--certs", self.certs)
        for node in self.fleet:
            node.process.send(signal.SIGHUP)
            self.until_refused(clients[node.id], "revoked")

    def test_a_token_works_on_every_node_until_it_is_revoked(self):
        token = self.fleet[12].json("token", "create", "--role", "reader", "--name", "shop")
        clients = {node.id: self.client(node.http, token=token["token"]) for node in self.fleet}
        for node in self.fleet:
            self.until(lambda node=node: clients[node.id].json("status"), node=node.id)
            self.assertIn(token["id"], ids(node.json("token", "list")["tokens"]))
        self.fleet[300].run("token", "revoke", token["id"])
        for node in self.fleet:
            self.until_refused(clients[node.id], "token")
            self.assertNotIn(token["id"], ids(node.json("token", "list")["tokens"]))

    def test_a_proxy_serves_tls_with_its_certificate(self):
        run("certs", "create-proxy", "127.0.0.1", "--certs", self.certs)
        shard = "a=" + ",".join(f"https://{node.http}" for node in self.fleet)
        proxy = serve(self.addCleanup, "proxy", "--listen", "127.0.0.1:0", "--shard", shard, "--certs", self.certs)
        token = self.fleet.any.json("token", "create", "--role", "writer")["token"]
        client = self.client(proxy.wait_for(r"the proxy has started address=(\S+)\s")[1], token=token)
        # A node refuses a token that it has not heard of yet.
        self.until(lambda: client.start("secure", ["step:a"], "--wait"), output=["a"])
