using System.Text.Json.Nodes;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Operations;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Net.Client;
using Microsoft.Playwright;

namespace Cairn.Cluster.Tests.Web;

/// <summary>Uses the console in a browser, as an administrator would.</summary>
[Collection(nameof(BrowserIsolation))]
[Soak]
public sealed class ConsolePageTests(ConsoleFixture fixture) : IClassFixture<ConsoleFixture>
{
    internal static readonly string[] Pages =
    [
        "",
        "hosts",
        "hosts/host0",
        "pools",
        "volumes",
        "volumes/vms%2Fdb",
        "backups",
        "s3",
        "s3/_identity/user%2Falice",
        "s3/photos",
        "pgs",
        "operations",
        "clients",
        "options",
        "log",
    ];

    private TestCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task Every_page_is_accessible_and_shows_hostile_names_as_text()
    {
        await LogHostileCommandAsync();
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(await fixture.Console.CreateLinkAsync());
        foreach (string page in Pages)
        {
            await browser.GoAsync(page);
            if (page is "volumes/vms%2Fdb" or "backups" or "s3" or "s3/photos" or "log")
            {
                await browser.SeeAsync("<img src=x onerror=alert(1)>");
            }

            Assert.Equal(0, await browser.Page.Locator("main :is(img, script)").CountAsync());
            await browser.InspectAsync($"healthy-{page}");
        }

        await browser.GoAsync("s3/photos");
        for (int depth = 0; depth < 3; depth++)
        {
            await browser.Page.Locator($".card:has(.path a:nth-of-type({depth + 1})) td a").ClickAsync();
        }

        await browser.SeeAsync("javascript:alert(3)", "td");
        await browser.GoAsync($"hosts/{Uri.EscapeDataString(ConsoleFixture.Hostile)}");
        await browser.SeeAsync(ConsoleFixture.Hostile, "h1");
        await browser.Page.GetByText("Log out").ClickAsync();
        await browser.SeeAsync("cairn web login");
        await browser.InspectAsync("login");
    }

    [Fact]
    public async Task A_viewer_has_no_buttons_and_is_logged_out_when_removed()
    {
        await Cluster.CairnAsync("auth", "add", "client.web-guest", "mon", "profile viewer");
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(
            await fixture.Console.CreateLinkAsync("--user", "client.web-guest")
        );
        await browser.GoAsync("volumes");
        await browser.SeeAsync("vms/db");
        Assert.Equal(0, await browser.Page.Locator("[data-action]").CountAsync());
        Assert.DoesNotContain("login=", browser.Page.Url);
        await Cluster.CairnAsync("auth", "rm", "client.web-guest");
        await browser.SeeAsync("Your session has ended");
    }

    [Fact]
    public async Task Neither_a_cookie_nor_a_link_puts_text_on_the_login_page()
    {
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(fixture.Console.Url);
        await browser.Page.EvaluateAsync("document.cookie = 'cairn-login-error=%'");
        await browser.Page.ReloadAsync();
        await browser.SeeAsync("cairn web login");

        await browser.Page.GotoAsync($"{fixture.Console.Url}/#login-error=unlisted");
        await browser.SeeAsync("is not among the console's users");
        await browser.Page.GotoAsync($"{fixture.Console.Url}/#login-error=planted");
        await browser.Page.Locator("[role=alert]").WaitForAsync(new() { State = WaitForSelectorState.Detached });
    }

    [Fact]
    public async Task Every_action_works_from_its_button()
    {
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(await fixture.Console.CreateLinkAsync());
        await ChangeVolumesAsync(browser);
        await ChangeS3Async(browser);
        await ChangeSettingsAsync(browser);
        await ChangeOsdsAsync(browser);
        await ResumeFailedOperationAsync(browser);
        await FixWarningsAsync(browser);

        // A failed OSD has a test of its own.
        using ApiClient api = await fixture.Console.LogInAsync();
        Assert.Equal(
            ["osd-replace"],
            (await api.GetAsync("session")).Body["actions"]!
                .AsArray()
                .Select(static a => (string)a!["id"]!)
                .Except(browser.Done)
        );
        string log = await Cluster.CairnAsync("log", "--entity", "client.cairn-web");
        Assert.All(
            [
                "s3 user rm bob",
                "backup policy rm nightly",
                "volume rm vms/a",
                "pool rm scratch scratch",
                "osd drain osd.4",
                "scrub vms",
            ],
            command => Assert.Matches($"client.admin via client.cairn-web .*: {command}", log)
        );
    }

    /// <summary>
    /// Puts hostile markup among the newest records of the cluster log. Those of the fixture are no longer on the first
    /// page of the log if another test of this class has run before.
    /// </summary>
    private async Task LogHostileCommandAsync()
    {
        // The console logs the command before it runs it, and only then is the name refused.
        using ApiClient api = await fixture.Console.LogInAsync();
        JsonObject arguments = new() { ["user"] = ConsoleFixture.Hostile };
        await api.PostAsync("actions/s3-user-create", new JsonObject { ["arguments"] = arguments });

        string log = await Cluster.CairnAsync("log", "--entity", "client.cairn-web");
        Assert.Contains("<img src=x onerror=alert(1)>", log, StringComparison.Ordinal);
    }

    private async Task ChangeVolumesAsync(ConsoleBrowser browser)
    {
        await browser.GoAsync("volumes");
        await browser.RunAsync("volume-create", "volume=vms/a", "size=4MiB");
        await browser.GoAsync("volumes/vms%2Fa");
        await browser.RunAsync("volume-snapshot-create", "name=small");
        await browser.RunAsync("volume-snapshot-schedule", "rules=yearly=2");
        await browser.RunAsync("volume-resize", "size=8MiB");
        await browser.SelectAsync("snapshots", "small");
        Assert.Contains("loses everything that was written after", await browser.RunAsync("volume-restore"));
        await WaitForAsync("ok", "volume", "status", "vms/a");
        await WaitForAsync("4.0 MiB (", "volume", "info", "vms/a");
        await browser.RunAsync("volume-clone", "new=vms/b");
        await browser.RunAsync("volume-snapshot-create", "name=spare");
        await browser.SelectAsync("snapshots", "spare");
        await browser.RunAsync("volume-snapshot-rm");
        await browser.RunAsync("backup-create");
        await WaitForAsync(" complete", "backup", "ls", "nas", "vms/a");

        await browser.GoAsync("volumes/vms%2Fdb");
        await browser.SelectAsync("backups in nas", fixture.Backup);
        await browser.RunAsync("backup-restore", "volume=vms/restored");
        await Hang.UntilAsync(
            () => Cluster.TryCairnAsync("volume", "export", "vms/restored", "-"),
            static run => run.Output.StartsWith("\a\a\a")
        );
        await browser.GoAsync("backups");
        await browser.RunAsync("backup-policy-add", "policy=nightly", "rules=daily=7", "from=vms/db");
        await browser.SelectAsync("policies", "nightly");
        await browser.RunAsync("backup-policy-rm");

        await browser.GoAsync("volumes");
        await browser.SelectAsync("volumes", "vms/b");
        await browser.RunAsync("volume-rm");
        await browser.SelectAsync("trash", "vms/b");
        await browser.RunAsync("volume-trash-restore");
        await Cluster.CairnAsync("volume", "flatten", "vms/b");
        await browser.SelectAsync("volumes", "vms/a", "vms/b", "vms/db");
        await browser.Page.GetByLabel("Filter volumes").FillAsync("vms/ ok b");
        await browser.Page.GetByLabel("Select vms/db").UncheckAsync();
        await browser.Page.GetByLabel("Filter volumes").FillAsync("");
        Assert.Contains("cairn volume rm vms/a\ncairn volume rm vms/b", await browser.RunAsync("volume-rm"));
        Assert.DoesNotMatch("vms/[ab] ", await Cluster.CairnAsync("volume", "ls"));
    }

    private async Task ChangeS3Async(ConsoleBrowser browser)
    {
        await browser.GoAsync("s3");
        Assert.Contains("AWS_SECRET_ACCESS_KEY=", await browser.RunAsync("s3-user-create", "user=bob"));
        await browser.SelectAsync("users", "bob");
        string key = (await browser.RunAsync("s3-key-create")).Split("AWS_ACCESS_KEY_ID=")[1][..20];
        await browser.RunAsync("s3-quota-user", "max-size=1GiB");
        await browser.RunAsync("s3-user-suspend");
        await browser.RunAsync("s3-user-resume");
        await ChangeS3RightsAsync(browser);
        await browser.SelectAsync("keys", key);
        await browser.RunAsync("s3-key-disable");
        await browser.RunAsync("s3-key-enable");
        await browser.RunAsync("s3-key-rm");
        Assert.DoesNotContain(key, await Cluster.CairnAsync("s3", "user", "ls"));
        await browser.RunAsync("s3-user-rm");
        await browser.SelectAsync("buckets", "photos");
        await browser.RunAsync("s3-quota-bucket", "max-objects=5");
        Assert.Contains("5 objects", await Cluster.CairnAsync("s3", "buckets"));

        await Cluster.CairnAsync("s3", "user", "create", "carol");
        await browser.SelectAsync("buckets", "scratch");
        await browser.RunAsync("s3-bucket-transfer", "user=carol");
        Assert.Contains("that carol has in the bucket", await browser.RunAsync("s3-bucket-empty"));
        await browser.RunAsync("s3-bucket-rm");
        Assert.DoesNotContain("scratch", await Cluster.CairnAsync("s3", "buckets"));
    }

    /// <summary>Creates and removes each kind of right. The user bob must be selected.</summary>
    private static async Task ChangeS3RightsAsync(ConsoleBrowser browser)
    {
        const string Document = """document={"Statement": {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}}""";
        await browser.RunAsync("s3-policy-create", "policy=nothing", Document);
        Assert.Contains("+ policy nothing", await browser.RunAsync("s3-policy-attach", "policy=nothing"));
        await browser.RunAsync("s3-policy-detach", "policy=nothing");
        await browser.SelectAsync("policies", "nothing");
        await browser.RunAsync("s3-policy-set");
        await browser.RunAsync("s3-policy-rm");

        await browser.RunAsync("s3-group-create", "group=staff");
        await browser.RunAsync("s3-group-add-user", "group=staff");
        await browser.RunAsync("s3-group-rm-user", "group=staff");
        await browser.SelectAsync("groups", "staff");
        await browser.RunAsync("s3-group-rm");

        await browser.RunAsync("s3-role-create", "trust-user=bob", "role=ci");
        await browser.SelectAsync("roles", "ci");
        await browser.RunAsync("s3-role-revoke-sessions");
        await browser.RunAsync("s3-role-rm");

        await browser.RunAsync("s3-provider-add", "issuer=https://id.example.com", "audience=cairn");
        await browser.SelectAsync("providers", "id.example.com");
        await browser.RunAsync("s3-provider-rm");
    }

    private async Task ChangeSettingsAsync(ConsoleBrowser browser)
    {
        await browser.GoAsync("pools");
        await browser.OpenDialogAsync("pool-create", "pool=scratch", "erasure=8+3");
        await browser.Page.Locator("dialog .note.bad").WaitForAsync();
        await browser.InspectAsync("refused-pool");
        await browser.CloseDialogAsync();
        string created = await browser.RunAsync("pool-create", "erasure=2+2", "pool=scratch");
        Assert.All(["survives 2 failed hosts", "continues with 1 failed host", "takes 2 GiB"], text =>
            Assert.Contains(text, created)
        );
        await browser.SelectAsync("pools", "scratch");
        await browser.RunAsync("pool-set", "setting=quota_max_bytes", "value=1GiB");
        await browser.RunAsync("pool-rm");
        await browser.SelectAsync("pools", "vms");
        await browser.RunAsync("scrub");

        await browser.GoAsync("options");
        await browser.RunAsync("config-set", "who=osd", "option=osd_max_backfills", "value=4");
        await browser.SelectAsync("set options", "osd_max_backfills");
        await browser.RunAsync("config-rm");
        await browser.GoAsync("clients");
        await browser.RunAsync("auth-add", "client=client.web-carol", "mon=profile viewer");
        await browser.SelectAsync("clients", "client.web-carol");
        await browser.RunAsync("auth-caps", "mon=profile operator");
        await browser.SeeAsync("profile operator", "tr:has-text('carol')");
        await browser.RunAsync("auth-rm");
    }

    private async Task ChangeOsdsAsync(ConsoleBrowser browser)
    {
        await Cluster.WaitForCleanAsync();
        await browser.GoAsync("hosts");
        await browser.RunAsync("osd-set", "flags=noout");
        await browser.RunAsync("osd-balance");
        Assert.Contains("cairn-bootstrap --join", await browser.RunAsync("host-add", "name=host9"));
        await Cluster.CairnAsync("osd", "set-group", "noout", "osd.1");
        await Cluster.WaitForCleanAsync();
        await browser.GoAsync("hosts/host1");
        Assert.Matches(
            "(?s)^(?:(?!is in maintenance).)*No data moves(?:(?!is in maintenance).)*Command line",
            await browser.RunAsync("host-maintenance-enter")
        );
        await browser.GoAsync("hosts/host2");
        await browser.OpenDialogAsync("host-maintenance-enter");
        await browser.SeeAsync("already in maintenance mode: host1", "dialog .note.bad");
        await browser.CloseDialogAsync();

        await browser.GoAsync("");
        foreach (
            string fix in new[]
            {
                "health-mute",
                "health-unmute",
                "host-maintenance-exit",
                "osd-unset",
                "osd-unset-group-noout",
            }
        )
        {
            await browser.RunAsync(fix);
        }

        await browser.GoAsync("hosts");
        await browser.SelectAsync("OSDs", "osd.4");
        foreach (string action in new[] { "osd-out", "osd-in", "osd-drain" })
        {
            await Cluster.CairnAsync("wait", "clean");
            Assert.Matches(@"About .* in \d+ PGs? moves", await browser.RunAsync(action));
        }

        await browser.GoAsync("operations");
        string listing = await Cluster.CairnAsync("operation", "ls", "--format", "json");
        JsonNode drain = JsonNode.Parse(listing)!.AsArray().Single(static o => (string)o!["type"]! == "drain")!;
        await browser.SelectAsync("operations", $"{drain["id"]}");
        await browser.RunAsync("operation-cancel");
        await Cluster.CairnAsync("wait", "clean");
        await browser.GoAsync("hosts");
        await browser.SelectAsync("OSDs", "osd.4");
        await browser.RunAsync("osd-retire");
        await browser.Page.GetByLabel("Select osd.4").WaitForAsync(new() { State = WaitForSelectorState.Detached });
    }

    private async Task ResumeFailedOperationAsync(ConsoleBrowser browser)
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        OperationRequest request = new() { Kind = OperationKind.BackupVerify, Successor = OperationSuccessor.Service };
        OperationRun run = await MonitorOperationChannel.For(client).StartAsync(request, default);
        await Assert.ThrowsAsync<IOException>(() => run.RunAsync(static _ => throw new IOException("broken"), default));

        await browser.GoAsync("");
        await browser.SeeAsync($"Cancel operation {run.Id}");
        await browser.RunAsync("operation-resume");
        await browser.GoAsync("operations");
        await browser.SeeAsync("no backup service has taken it over yet");
        await Cluster.CairnAsync("operation", "cancel", $"{run.Id}");
    }

    private async Task FixWarningsAsync(ConsoleBrowser browser)
    {
        await Cluster.CrashAsync("osd.0");
        await Cluster.DevAsync("start", "osd.0");
        await browser.GoAsync("");
        await browser.SeeAsync("osd.0 crashed recently");
        await browser.RunAsync("crash-archive");
        await Cluster.WaitForAsync("no crash warning", static s =>
            s.Health.Checks.All(static c => c.Code != "RECENT_CRASH")
        );

        await BootRemoteOsdAsync(10);
        await BootRemoteOsdAsync(11);
        await Cluster.CairnAsync("osd", "down", "10", "11");
        await browser.SeeAsync("data is sent between hosts without encryption");
        await browser.RunAsync("encryption-set-mode-secure");
        await Cluster.WaitForAsync("encryption", static s =>
            s.Health.Checks.All(static c => c.Code != "NETWORK_UNENCRYPTED")
        );
        await Cluster.CairnAsync("osd", "rm", "10", "11", "--yes-i-really-mean-it");
    }

    /// <summary>
    /// Only traffic between hosts raises a warning, so this boots an OSD without a process or a weight at an address
    /// that is reserved for documentation. A monitor's certificate can forward a call for any daemon.
    /// </summary>
    private async Task BootRemoteOsdAsync(int osd)
    {
        CairnConfig config = CairnConfig.Load(Cluster.ConfPath, "client.admin");
        using GrpcChannel channel = GrpcChannelFactory.Create(
            config.MonitorHosts[0],
            EntityIdentity.Load(config.TlsDirectory, EntityName.Parse("mon.a")),
            EntityType.Monitor
        );
        MonitorService.MonitorServiceClient monitor = new(channel);
        ByteString uuid = ByteString.CopyFrom(Guid.NewGuid().ToByteArray());
        string address = $"192.0.2.{osd}:6800";
        await monitor.SubmitCommandAsync(
            new Command
            {
                Id = uuid,
                OsdCreate = new() { Id = osd, Uuid = uuid },
            }
        );
        await monitor.OsdBootAsync(
            new()
            {
                Osd = osd,
                Uuid = uuid,
                DataAddress = address,
                HeartbeatAddress = address,
                AdminAddress = address,
                Incarnation = 1,
                FeatureLevel = FeatureLevel.Latest,
            },
            new Grpc.Core.Metadata { { "cairn-on-behalf-of", $"osd.{osd}" } }
        );
    }

    private Task WaitForAsync(string text, params string[] command) =>
        Hang.UntilAsync(() => Cluster.CairnAsync(command), output => output.Contains(text));
}
