using System.Buffers.Text;
using System.Text;
using System.Text.Json.Nodes;
using Cairn.Admin;
using Cairn.Admin.Operations;
using Cairn.Client;
using static System.Net.HttpStatusCode;

namespace Cairn.Web.Tests;

/// <summary>Tests who can log in to the console, and what they can do through its API.</summary>
[Collection(nameof(ConsoleCollection))]
public sealed class ConsoleApiTests(ConsoleFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    private InProcessConsole Console => fixture.Console;

    [Fact]
    public async Task A_link_logs_in_once_and_cannot_be_altered()
    {
        using ApiClient first = new(Console.Url),
            second = new(Console.Url);
        string link = await Console.CreateLinkAsync("--user", "client.web-viewer");
        string statement = link.Split("#login=")[1].Split('.')[0];
        string forged = Encoding.UTF8.GetString(Base64Url.DecodeFromChars(statement)).Replace("web-viewer", "admin");
        (
            await first.RedeemAsync(link.Replace(statement, Base64Url.EncodeToString(Encoding.UTF8.GetBytes(forged))))
        ).Expect(Unauthorized);
        (await first.RedeemAsync(link[..^9])).Expect(Unauthorized);
        (await first.GetAsync("overview")).Expect(Unauthorized);

        ApiReply reply = await first.RedeemAsync(link);
        Assert.Matches(
            "^__Host-.*; secure; samesite=strict; httponly$",
            reply.Response.Headers.GetValues("Set-Cookie").Single()
        );
        (await first.GetAsync("overview")).Expect(OK);
        (await second.RedeemAsync(link)).Expect(Unauthorized, "already been used");

        await using InProcessConsole restarted = await InProcessConsole.StartAsync(Cluster, 7444);
        using ApiClient third = new(restarted.Url);
        (await third.RedeemAsync(link)).Expect(Unauthorized, "older than the console");
    }

    [Fact]
    public async Task Only_an_administrator_creates_links_for_others_and_only_for_clients_that_are_allowed()
    {
        await Cluster.CairnAsync("auth", "issue", "client.web-operator");
        await Cluster.CairnAsync("auth", "add", "client.web-root", "mon", "allow *");
        (await Console.LogInAsync("--id", "web-operator")).Dispose();
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await Cluster.TryCairnAsync("web", "login", "--id", "web-operator", "--user", "client.web-viewer")).Error,
            "allow *"
        );
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await Cluster.TryCairnAsync("web", "login", "--user", "client.web-root")).Error,
            "cairn web allow client.web-root"
        );
    }

    [Theory]
    [InlineData("web deny client.NAME")]
    [InlineData("auth caps client.NAME mon")]
    [InlineData("auth revoke client.NAME")]
    [InlineData("auth rm client.NAME")]
    [InlineData("osd blocklist add client.NAME")]
    public async Task A_session_ends_when_its_rights_are_revoked(string command)
    {
        string name = command.Split(' ')[1];
        await Cluster.CairnAsync("auth", "add", $"client.{name}", "mon", "allow rw");
        await Cluster.CairnAsync("web", "allow", $"client.{name}");
        using ApiClient user = await Console.LogInAsync("--user", $"client.{name}");
        (await user.GetAsync("pools")).Expect(OK);
        await Cluster.CairnAsync([
            .. command.Replace("NAME", name).Split(' '),
            .. name == "caps" ? ["allow r"] : (string[])[],
        ]);
        await Hang.UntilAsync(() => user.GetAsync("pools"), static reply => reply.Status == Unauthorized);
    }

    [Fact]
    public async Task A_revocation_reaches_unused_links_and_a_request_that_has_not_fully_arrived()
    {
        await Cluster.CairnAsync("auth", "add", "client.web-slow", "mon", "allow rw");
        string unused = await Console.CreateLinkAsync("--user", "client.web-slow");
        using ApiClient slow = await Console.LogInAsync("--user", "client.web-slow"),
            other = new(Console.Url);
        System.IO.Pipelines.Pipe body = new();
        Task<HttpResponseMessage> held = slow.Http.PostAsync(
            "actions/osd-set",
            new StreamContent(body.Reader.AsStream())
        );
        await body.Writer.WriteAsync(Encoding.UTF8.GetBytes(new string(' ', 60_000)));
        await Cluster.CairnAsync("auth", "revoke", "client.web-slow");
        await Hang.UntilAsync(() => slow.GetAsync("pools"), static reply => reply.Status == Unauthorized);
        (await other.RedeemAsync(unused)).Expect(Unauthorized, "revoked");
        (await other.RedeemAsync(await Console.CreateLinkAsync("--user", "client.web-slow"))).Expect(OK);
        await body.Writer.WriteAsync("""{"arguments": {"flags": ["noscrub"]}}"""u8.ToArray());
        await body.Writer.CompleteAsync();
        Assert.NotEqual(OK, (await held).StatusCode);
        Assert.DoesNotContain("noscrub", await Cluster.CairnAsync("osd", "dump"));
    }

    [Fact]
    public async Task Another_site_cannot_make_a_change()
    {
        using ApiClient admin = await Console.LogInAsync();
        admin.Http.DefaultRequestHeaders.Add("Sec-Fetch-Site", "same-site");
        (await admin.ActAsync("crash-archive", "{}")).Expect(Forbidden);
        admin.Http.DefaultRequestHeaders.Clear();
        ApiReply reply = await admin.ActAsync("crash-archive", "{}");
        reply.Expect(Forbidden);
        Assert.StartsWith(
            "default-src 'none'; script-src 'self';",
            reply.Response.Headers.GetValues("Content-Security-Policy").Single()
        );
    }

    [Fact]
    public async Task A_viewer_is_refused_every_change()
    {
        await Cluster.CairnAsync("volume", "create", "vms/old", "1MiB");
        await Cluster.CairnAsync("volume", "rm", "vms/old");
        await Cluster.CairnAsync("backup", "policy", "add", "p", "nas", "daily=1", "--from", "vms/db");
        await Cluster.CairnAsync("s3", "policy", "create", "p", "--document", ConsoleFixture.Policy);
        await Cluster.CairnAsync("s3", "role", "create", "ci", "--trust-user", "alice");
        await Cluster.CairnAsync("s3", "provider", "add", "https://id.example.com", "--audience", "cairn");
        using ApiClient admin = await Console.LogInAsync(),
            viewer = await Console.LogInAsync("--user", "client.web-viewer");
        Dictionary<string, string> values = new()
        {
            ["osd"] = "osd.1",
            ["osds"] = "osd.1",
            ["flags"] = "noout",
            ["host"] = "host1",
            ["name"] = "host8",
            ["pool"] = "vms",
            ["setting"] = "size",
            ["value"] = "2",
            ["code"] = "OSD_DOWN",
            ["who"] = "osd",
            ["option"] = "osd_max_backfills",
            ["client"] = "client.web-operator",
            ["mon"] = "allow *",
            ["volume"] = "vms/db",
            ["size"] = "1GiB",
            ["rules"] = "daily=1",
            ["snapshot"] = "vms/db@first",
            ["new"] = "vms/new",
            ["target"] = "nas",
            ["backup"] = fixture.Backup,
            ["policy"] = "p",
            ["from"] = "vms",
            ["user"] = "alice",
            ["key"] = fixture.AccessKey,
            ["bucket"] = "photos",
            ["document"] = ConsoleFixture.Policy,
            ["identity"] = "user/alice",
            ["group"] = "staff",
            ["role"] = "ci",
            ["issuer"] = "https://other.example.com",
            ["audience"] = "cairn",
            ["provider"] = "id.example.com",
        };
        await using CairnAdmin cluster = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        OperationInfo drain = await cluster.Operations.DrainAsync(["osd.3"]);
        ulong failed = await fixture.CreateFailedOperationAsync();
        foreach (JsonNode action in (await viewer.GetAsync("session")).Body["actions"]!.AsArray().Cast<JsonNode>())
        {
            string id = (string)action["id"]!;
            values["id"] = id == "operation-resume" ? $"{failed}" : $"{drain.Id}";
            values["volume"] = id switch
            {
                "volume-trash-restore" => "vms/old",
                "volume-create" or "backup-restore" => "vms/new",
                _ => "vms/db",
            };
            string arguments = new JsonObject(
                from field in action["fields"]!.AsArray()
                where (bool)field["is_required"]!
                let value = values[(string)field["key"]!]
                select KeyValuePair.Create<string, JsonNode?>(
                    (string)field["key"]!,
                    (string)field["kind"]! == "list" ? new JsonArray(value) : value
                )
            ).ToJsonString();
            string? confirm = (string?)(await admin.ActAsync($"{id}/preview", arguments)).Expect(OK)["confirm"];
            ApiReply reply = await viewer.ActAsync(id, arguments, confirm);
            reply.Expect(Forbidden);
        }

        await cluster.Operations.CancelAsync(failed);
        Assert.DoesNotContain("web-viewer via", await Cluster.CairnAsync("log"));
    }

    [Fact]
    public async Task An_answer_is_shared_only_with_those_who_could_get_it_themselves()
    {
        await Cluster.CairnAsync("pool", "create", "team", "--pg-num", "1");
        await Cluster.CairnAsync(
            "auth",
            "add",
            "client.web-team",
            "mon",
            "profile pool-owner pool=team",
            "osd",
            "profile pool-owner pool=team"
        );
        using ApiClient admin = await Console.LogInAsync(),
            owner = await Console.LogInAsync("--user", "client.web-team");
        using ApiClient viewer = await Console.LogInAsync("--user", "client.web-viewer");
        foreach (
            string query in new[]
            {
                "s3",
                "s3-rights",
                "s3-identity?name=alice",
                "objects?bucket=photos",
                "bucket?name=photos",
                "backups",
                "overview",
                "history",
                "log",
                "volume?path=vms/db",
            }
        )
        {
            (await admin.GetAsync(query)).Expect(OK);
            (await owner.GetAsync(query)).Expect(Forbidden);
            (await viewer.GetAsync(query)).Expect(
                query
                    is "s3"
                        or "s3-rights"
                        or "s3-identity?name=alice"
                        or "objects?bucket=photos"
                        or "bucket?name=photos"
                        or "backups"
                    ? Forbidden
                    : OK
            );
        }

        (await owner.ActAsync("volume-create", "{'volume': 'team/mine', 'size': '1MiB'}")).Expect(OK);
        (await admin.GetAsync("volumes")).Expect(OK, "vms/db");
        Assert.Equal("team/mine", (string)(await owner.GetAsync("volumes")).Body.AsArray().Single()!["path"]!);
        Assert.Equal(0, (long)(await owner.GetAsync("volume-usage")).Body.AsArray().Single()!["used_bytes"]!);

        // The owner sees the operations on its own volumes, and no others.
        await Cluster.CairnAsync("backup", "create", "nas", "team/mine");
        (await admin.GetAsync("operations")).Expect(OK);
        ApiReply operations = await owner.GetAsync("operations");
        Assert.Equal("team/mine to nas", (string)operations.Expect(OK).AsArray().Single()!["target"]!);

        // An administrator's queries are usually shared, and the console itself has no access to the OSDs.
        var usage = (await admin.GetAsync("volume-usage")).Body.AsArray();
        Assert.Equal(0, (long)usage.Single(static row => (string)row!["path"]! == "team/mine")!["used_bytes"]!);
        Assert.Equal(0, (long)(await admin.GetAsync("volume-space?path=team/mine")).Body["used_bytes"]!);
    }

    [Fact]
    public async Task A_destructive_action_needs_the_name_and_spares_another_volume_of_that_name()
    {
        const string Arguments = "{'volume': 'vms/reused'}";
        using ApiClient admin = await Console.LogInAsync();
        await Cluster.CairnAsync("volume", "create", "vms/reused", "1MiB");
        string identity = (string)(await admin.ActAsync("volume-rm/preview", Arguments)).Expect(OK)["identity"]!;
        (await admin.ActAsync("volume-rm", Arguments)).Expect(Conflict, "CONFIRMATION_REQUIRED");
        (await admin.ActAsync("volume-rm", "{'volume': 'vms/reused', 'force': true}", "vms/reused")).Expect(BadRequest);
        await Cluster.CairnAsync("volume", "rename", "vms/reused", "renamed");
        await Cluster.CairnAsync("volume", "create", "vms/reused", "1MiB");
        (await admin.ActAsync("volume-rm", Arguments, "vms/reused", identity)).Expect(Conflict, "CONCURRENT_CHANGE");
        await Cluster.CairnAsync("volume", "info", "vms/reused");
    }

    [Theory]
    [InlineData("pool-rm", "")]
    [InlineData("pool-set", ", 'setting': 'size', 'value': '2'")]
    public async Task An_action_on_a_pool_spares_another_pool_of_that_name(string action, string more)
    {
        string arguments = $"{{'pool': '{action}'{more}}}";
        using ApiClient admin = await Console.LogInAsync();
        await Cluster.CairnAsync("pool", "create", action, "--pg-num", "1");
        string? identity = (string?)(await admin.ActAsync($"{action}/preview", arguments)).Expect(OK)["identity"];
        await Cluster.CairnAsync("pool", "rename", action, $"{action}-renamed");
        await Cluster.CairnAsync("pool", "create", action, "--pg-num", "1");
        (await admin.ActAsync(action, arguments, action, identity)).Expect(Conflict, "CONCURRENT_CHANGE");
    }

    [Fact]
    public async Task A_failed_check_offers_a_fix_for_its_subject()
    {
        using ApiClient admin = await Console.LogInAsync();
        await Cluster.CairnAsync("osd", "set", "noin");

        ApiReply overview = await Hang.UntilAsync(
            () => admin.GetAsync("overview"),
            static reply => $"{reply.Body["causes"]}".Contains("noin")
        );
        await Cluster.CairnAsync("osd", "unset", "noin");

        overview.Expect(OK, "Unset noin");
        JsonNode cause = overview.Body["causes"]!
            .AsArray()
            .Single(static c => $"{c!["check"]!["code"]}" == "OSDMAP_FLAGS")!;
        Assert.Equal("cairn osd unset noin", (string?)cause["check"]!["remedies"]![0]!["steps"]![0]!["command_line"]);
        Assert.Equal("noin", (string?)cause["fixes"]![0]!["arguments"]!["flags"]);
        Assert.True((bool)cause["fixes"]![0]!["is_primary"]!);
        Assert.NotEqual("ok", (string?)overview.Body["severity"]);
    }

    [Fact]
    public async Task A_failed_operation_is_resumed_and_canceled_and_a_routine_one_is_not_listed_afterward()
    {
        using ApiClient admin = await Console.LogInAsync();
        ulong id = await fixture.CreateFailedOperationAsync();
        string arguments = $"{{'id': '{id}'}}";

        (await admin.ActAsync("operation-resume", arguments)).Expect(OK, "resumed");
        (await admin.GetAsync("operations")).Expect(OK, "no S3 gateway has taken it over");
        (await admin.ActAsync("operation-cancel/preview", arguments)).Expect(OK, "This pass stops");
        (await admin.ActAsync("operation-cancel", arguments)).Expect(OK);

        (await admin.ActAsync("operation-resume/preview", arguments)).Expect(OK, "already ended");
        Assert.DoesNotContain("s3-maintenance", $"{(await admin.GetAsync("operations")).Expect(OK)}");
    }

    [Fact]
    public async Task The_console_runs_an_operation_that_has_no_successor()
    {
        using ApiClient admin = await Console.LogInAsync();
        string arguments = $"{{'target': 'nas', 'backup': '{fixture.Backup}', 'volume': 'vms/from-directory'}}";

        ApiReply reply = await admin.ActAsync("backup-restore", arguments);

        await Cluster.CairnAsync("operation", "wait", $"{reply.Expect(OK)["operation"]}");
        await Cluster.CairnAsync("volume", "info", "vms/from-directory");
    }

    [Fact]
    public async Task A_mistyped_pool_setting_is_refused()
    {
        using ApiClient admin = await Console.LogInAsync();
        (await admin.ActAsync("pool-set", "{'pool': 'vms', 'setting': 'min-size', 'value': '2'}")).Expect(
            Conflict,
            "min_size"
        );
    }
}
