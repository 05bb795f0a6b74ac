using System.Text.Json.Nodes;
using Cairn.Admin;
using Cairn.Admin.Web;
using Cairn.Client;
using static System.Net.HttpStatusCode;

namespace Cairn.Web.Tests;

/// <summary>Tests what the console's key and cookies allow, and what ends links and sessions.</summary>
[Collection(nameof(ConsoleCollection))]
public sealed class ConsoleAccessTests(ConsoleFixture fixture)
{
    private const string Confirm = "--yes-i-really-mean-it";

    private InProcessCluster Cluster => fixture.Cluster;

    private InProcessConsole Console => fixture.Console;

    [Fact]
    public async Task Allowing_an_administrator_needs_a_confirmation()
    {
        await Cluster.CairnAsync("auth", "add", "client.boss", "mon", "allow *");

        CliResult refused = await Cluster.TryCairnAsync("web", "allow", "client.boss");

        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refused.Error, "is an administrator");
        Assert.DoesNotContain("client.boss", await Cluster.CairnAsync("auth", "get", "client.cairn-web"));
    }

    [Fact]
    public async Task The_console_manages_access_only_while_that_is_allowed_separately()
    {
        const string NewClient = "{'client': 'client.made', 'mon': 'allow r'}";
        await Cluster.CairnAsync("auth", "add", "client.chief", "mon", "allow *", "osd", "allow *");
        await Cluster.CairnAsync("web", "allow", "client.chief", Confirm);
        using ApiClient limited = await Console.LogInAsync("--user", "client.chief");

        JsonNode preview = (await limited.ActAsync("auth-add/preview", NewClient)).Expect(OK);
        Assert.Contains("--manage-access", (string?)preview["verdict"]?["refusal"]);
        (await limited.ActAsync("auth-add", NewClient)).Expect(Forbidden, "--manage-access");
        (await limited.ActAsync("s3-key-create", "{'user': 'alice'}")).Expect(Forbidden, "--manage-access");
        (await limited.ActAsync("host-add", "{'name': 'host7'}")).Expect(Forbidden, "--manage-access");
        (await limited.GetAsync("s3")).Expect(OK, "alice");

        await Cluster.CairnAsync("web", "allow", "client.chief", "--manage-access", Confirm);
        using ApiClient manager = await Console.LogInAsync("--user", "client.chief");
        (await manager.ActAsync("auth-add", NewClient)).Expect(OK, "allow r");
        (await manager.ActAsync("host-add", "{'name': 'host7'}")).Expect(OK, "cairn-bootstrap --join");

        await Cluster.CairnAsync("web", "allow", "client.chief", Confirm);
        await WaitUntilEndedAsync(manager);

        // The monitors refuse it too, so that a thief of the console's key cannot avoid the check.
        string[] asThief = ["--id", "cairn-web", "--as", "client.chief"];
        CliResult stolen = await Cluster.TryCairnAsync([.. asThief, "auth", "token", "client.made"]);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, stolen.Error, "gateway-admin");

        // A target's credentials and key would keep working after the revocation of the console's key.
        await using CairnAdmin gateway = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.cairn-web"));
        await using CairnAdmin chief = gateway.ActAs("client.chief");
        string target = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, "sealed")).FullName;
        string keyFile = Path.Combine(Cluster.DataDirectory, "sealed.key");
        await File.WriteAllTextAsync(keyFile, new string('a', 64));
        await Cluster.CairnAsync("backup", "target", "add", "sealed", target, "--key-file", keyFile);
        Exception refusal = await Assert.ThrowsAnyAsync<Exception>(() =>
            chief.Backups.ExportKeyAsync("sealed", $"{keyFile}.stolen")
        );
        Assert.Contains("gateway-admin", refusal.Message);
    }

    [Theory]
    [InlineData("undenied", "web deny NAME", "web allow NAME")]
    [InlineData("unblocked", "osd blocklist add NAME", "osd blocklist rm NAME")]
    public async Task An_unused_link_stays_revoked_when_its_user_is_admitted_again(
        string id,
        string revoke,
        string restore
    )
    {
        string user = $"client.{id}";
        await Cluster.CairnAsync("auth", "add", user, "mon", "profile viewer");
        await Cluster.CairnAsync("web", "allow", user);
        string unused = await Console.CreateLinkAsync("--user", user);
        string unaffected = await Console.CreateLinkAsync("--user", "client.web-viewer");

        await Cluster.CairnAsync(revoke.Replace("NAME", user).Split(' '));
        await Cluster.CairnAsync(restore.Replace("NAME", user).Split(' '));

        // This login waits until the console has both changes.
        using ApiClient browser = await Console.LogInAsync("--user", user);
        (await browser.RedeemAsync(unused)).Expect(Unauthorized, "revoked");
        (await browser.RedeemAsync(unaffected)).Expect(OK);
    }

    [Theory]
    [InlineData("revoked-signer", "auth revoke NAME")]
    [InlineData("revoked-key", "auth revoke NAME --certificate ID")]
    [InlineData("blocked-signer", "osd blocklist add NAME")]
    public async Task Links_and_sessions_for_another_user_end_with_the_key_that_signed_them(string id, string command)
    {
        string signer = $"client.{id}";
        await Cluster.CairnAsync("auth", "add", signer, "mon", "allow *");
        await Cluster.CairnAsync("auth", "issue", signer);
        JsonNode client = JsonNode.Parse(await Cluster.CairnAsync("auth", "get", signer, "--format", "json"))!;
        string keyId = (string)client["certificates"]![0]!["id"]!;
        string unused = await Console.CreateLinkAsync("--id", id, "--user", "client.web-viewer");
        using ApiClient thief = await Console.LogInAsync("--id", id, "--user", "client.web-viewer");
        using ApiClient viewer = await Console.LogInAsync("--user", "client.web-viewer");

        await Cluster.CairnAsync(command.Replace("NAME", signer).Replace("ID", keyId).Split(' '));

        await WaitUntilEndedAsync(thief);
        (await thief.RedeemAsync(unused)).Expect(Forbidden, signer);
        (await viewer.GetAsync("pools")).Expect(OK);
    }

    [Fact]
    public async Task The_monitors_refuse_a_session_whose_login_key_is_revoked_even_if_the_console_does_not_know_it()
    {
        await Cluster.CairnAsync("auth", "add", "client.robbed", "mon", "allow *");
        await Cluster.CairnAsync("auth", "issue", "client.robbed");
        await using CairnAdmin console = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.cairn-web"));
        WebGate gate = console.Web.OpenGate();
        string link = await Console.CreateLinkAsync("--id", "robbed", "--user", "client.web-viewer");
        string token = link.Split("#login=")[1];
        WebUser user = await gate.RedeemAsync(token);
        await using CairnAdmin session = console.ActAs(user);
        Assert.False(await session.Web.IsKeyRevokedAsync());

        await Cluster.CairnAsync("auth", "revoke", "client.robbed", Confirm);

        Assert.True(await session.Web.IsKeyRevokedAsync());
        Assert.False(await console.Web.IsKeyRevokedAsync());
    }

    [Fact]
    public async Task No_session_outlasts_a_lockout_of_the_console()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await using InProcessConsole console = await InProcessConsole.StartAsync(cluster, 7443);
        using ApiClient beforeBlocklist = await console.LogInAsync();

        await cluster.CairnAsync("osd", "blocklist", "add", "client.cairn-web");
        await WaitUntilEndedAsync(beforeBlocklist);
        await cluster.CairnAsync("osd", "blocklist", "rm", "client.cairn-web");

        using ApiClient beforeRevocation = await console.LogInAsync();
        string unused = await console.CreateLinkAsync();
        await cluster.CairnAsync("auth", "revoke", "client.cairn-web", Confirm);
        Assert.Contains("created the HTTPS certificate", await cluster.CairnAsync("web", "setup"));

        // The running console refuses all links until it has switched to its new key.
        using ApiClient afterward = new(console.Url);
        await Hang.UntilAsync(
            async () => await afterward.RedeemAsync(await console.CreateLinkAsync()),
            static reply => reply.Status == OK
        );
        (await afterward.GetAsync("pools")).Expect(OK);
        (await beforeRevocation.GetAsync("pools")).Expect(Unauthorized);
        (await beforeRevocation.RedeemAsync(unused)).Expect(Unauthorized, "revoked");
    }

    [Fact]
    public async Task A_cookie_works_only_with_its_browser_key_and_other_cookies_do_not_disturb_it()
    {
        using ApiClient browser = new(Console.Url);
        browser.Http.DefaultRequestHeaders.Clear();
        browser.Http.DefaultRequestHeaders.Add("Cairn-Console", "secret");
        ApiReply login = await browser.RedeemAsync(await Console.CreateLinkAsync());
        string cookie = login.Response.Headers.GetValues("Set-Cookie").Single().Split(';')[0];

        using ApiClient otherPort = new(Console.Url);
        otherPort.Http.DefaultRequestHeaders.Add("Cookie", cookie);
        (await otherPort.GetAsync("pools")).Expect(Unauthorized);

        using ApiClient littered = new(Console.Url);
        const string Planted = "__Host-cairn-session=%; a={\"b\": \"c\\; =; ;";
        littered.Http.DefaultRequestHeaders.Clear();
        littered.Http.DefaultRequestHeaders.Add("Cairn-Console", "secret");
        littered.Http.DefaultRequestHeaders.TryAddWithoutValidation("Cookie", $"{Planted} {cookie}; {Planted}");
        (await littered.GetAsync("pools")).Expect(OK);
    }

    private static Task WaitUntilEndedAsync(ApiClient session) =>
        Hang.UntilAsync(() => session.GetAsync("pools"), static reply => reply.Status == Unauthorized);
}
