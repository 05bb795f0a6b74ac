using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Operations;
using Cairn.Admin.Pools;
using Cairn.Admin.Status;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>The actions on pools, health checks, options and clients.</summary>
internal static class ClusterActions
{
    private static readonly ActionField Pool = Text("pool", "Pool");
    private static readonly ActionField Check = Text("code", "Health check");
    private static readonly ActionField Client = Text("client", "Client", "client.web-alice");
    private static readonly ActionField[] Option =
    [
        Text("who", "Applies to", "global", "mon", "osd"),
        Text("option", "Option"),
    ];
    private static readonly ActionField[] Capabilities =
    [
        Client,
        Text(
            "mon",
            "Role or monitor capabilities",
            "profile viewer",
            "profile operator",
            "profile pool-owner pool=NAME",
            "allow rw",
            "allow *"
        ),
        Text("osd", "OSD capabilities", "allow rw pool=NAME", "profile pool-owner pool=NAME", "allow *").Optional(),
    ];

    public static ConsoleAction[] All { get; } =
    [
        new(
            "pool create",
            "Create pool",
            [
                Text("pool", "Name"),
                Text("--size", "Replicas", "3", "2"),
                Text("--erasure", "Or erasure coding, as K+M", "4+2", "2+2", "8+3"),
                Text("--rule", "CRUSH rule"),
            ],
            PlanPoolAsync
        ),
        new(
            "pool set",
            "Change setting",
            [Pool, Text("setting", "Setting", PoolAdmin.SettingNames), Text("value", "Value")],
            PlanSettingAsync
        ),
        new("pool rm", "Remove pool", [Pool], PlanPoolRemovalAsync)
        {
            Positional = static a => [a["pool"], a["pool"]],
            FixedOptions = ["--yes-i-really-mean-it"],
        },
        new("health mute", "Mute", [Check, Text("--ttl", "For how long", "1h", "1d")], static c =>
        {
            TimeSpan duration = QuantityParser.ParseDuration(c.Arguments.Find("ttl") ?? "0")
                ?? throw new FormatException($"invalid duration '{c["ttl"]}': expected a value such as 10m or 2h");
            return ActionPlan.For(
                token => c.Admin.Cluster.MuteAsync(c["code"], duration, false, token),
                "The check no longer affects the cluster's health, unless it gets worse. The problem remains."
            );
        }),
        new("health unmute", "Unmute", [Check], static c =>
            ActionPlan.For(token => c.Admin.Cluster.UnmuteAsync(c["code"], token))
        ),
        new("crash archive", "Archive crash reports", [], static c =>
            ActionPlan.For(
                token => c.Admin.Cluster.ArchiveCrashesAsync([], token),
                "The reports are kept, but no longer raise a warning."
            )
        )
        {
            FixedOptions = ["--all"],
        },
        new("encryption set-mode secure", "Encrypt the network", [], static c =>
            ActionPlan.For(
                token => c.Admin.Encryption.SetModeAsync(true, token),
                "Daemons and clients switch to TLS without a restart. That costs CPU time."
            )
        ),
        new("config set", "Set option", [.. Option, Text("value", "Value")], static c =>
            ActionPlan.For(
                token => c.Admin.Config.SetAsync(c["who"], c["option"], c["value"], token),
                [
                    .. ConfigAdmin
                        .Describe()
                        .Where(o => o.Name == c["option"])
                        .SelectMany(static o =>
                            new[]
                            {
                                o.Description,
                                o.RequiresRestart
                                    ? "It takes effect when the daemons are restarted."
                                    : "It takes effect within seconds.",
                            }
                        ),
                ]
            )
        ),
        new("config rm", "Reset option", Option, static c =>
            ActionPlan.For(
                token => c.Admin.Config.RemoveAsync(c["who"], c["option"], token),
                "The configuration file or the default applies again."
            )
        ),
        new("auth add", "Add client", Capabilities, static c =>
            ActionPlan.For(
                token => c.Admin.Auth.AddClientAsync(c["client"], new(c["mon"], c["osd"]), token),
                "A person needs a name that begins with client.web-, and a link from `cairn web login --user`. A program needs a token "
                    + "from `cairn auth token`.",
                DescribeOsdAccess(c)
            )
        )
        {
            Positional = FormatCapabilities,
        },
        new("auth caps", "Change role", Capabilities, static c =>
            ActionPlan.For(
                token => c.Admin.Auth.SetCapabilitiesAsync(c["client"], new(c["mon"], c["osd"]), false, token),
                $"These replace all capabilities of {GetOtherClient(c)}. Its sessions in the console end.",
                DescribeOsdAccess(c)
            )
        )
        {
            Positional = FormatCapabilities,
        },
        new("auth rm", "Remove client", [Client], static async c =>
        {
            ClientInfo client = await c.Admin.Auth.GetClientAsync(GetOtherClient(c), c.Token);
            return ActionPlan.For(
                token => c.Admin.Auth.RemoveClientAsync(client.Entity, false, token),
                $"Its capabilities, its secrets and its {Pluralize(client.Certificates.Count, "known certificate")} are lost. "
                    + "Programs that use it lose access at once."
            ) with
            {
                Confirm = client.Entity,
            };
        }),
    ];

    private static string DescribeOsdAccess(PlanContext c) =>
        c.Arguments.IsSet("osd") ? "It can access stored data as specified."
        : c["mon"].Contains("pool=", StringComparison.Ordinal)
            ? "**This role works only if you repeat it as the OSD capabilities.**"
        : "It cannot access stored data.";

    private static async Task<ActionPlan> PlanSettingAsync(PlanContext c)
    {
        (PoolInfo pool, PoolUsage? usage) = await FindPoolAsync(c);
        (string setting, string value) = (c["setting"], c["value"]);
        string now = (await c.Admin.Pools.GetSettingsAsync(pool.Name, setting, c.Token))[setting];
        ulong? used = setting switch
        {
            "quota_max_bytes" => usage?.Bytes,
            "quota_max_objects" => usage?.Objects,
            _ => null,
        };
        bool isWeaker =
            setting is "size" or "min_size" && int.TryParse(value, out int copies) && copies < int.Parse(now, null);
        string effect =
            isWeaker ? "The pool then survives fewer failures."
            : QuantityParser.ParseBytes(value) is > 0 and var quota && (ulong)quota <= used
                ? "**The pool is then full, and writes block.**"
            : "";
        ActionPlan plan = ActionPlan.For(
            token => c.Admin.Pools.SetAsync(pool, setting, value, token),
            $"It is {now} now. {effect}"
        );
        return OsdActions.Describe(
            plan with
            {
                Confirm = isWeaker ? pool.Name : null,
                Identity = $"{pool.Id}",
            },
            await c.Admin.Previews.SetPoolAsync(pool.Name, setting, value, c.Token)
        );
    }

    private static async Task<(PoolInfo Pool, PoolUsage? Usage)> FindPoolAsync(PlanContext c)
    {
        PoolInfo pool = (await c.Admin.Pools.ListAsync(c.Token)).FirstOrDefault(p => p.Name == c["pool"])
            ?? throw new AdminException(ErrorCode.PoolNotFound, $"pool '{c["pool"]}' does not exist");
        return (pool, (await c.Admin.Cluster.GetSpaceUsageAsync(c.Token)).Pools.FirstOrDefault(p => p.Id == pool.Id));
    }

    private static string[] FormatCapabilities(ActionArguments a) =>
        [a["client"], "mon", a["mon"], .. a.IsSet("osd") ? ["osd", a["osd"]] : (string[])[]];

    private static async Task<ActionPlan> PlanPoolAsync(PlanContext c)
    {
        PoolLayout layout = new(Size: checked((int?)c.Arguments.GetNumber("size")), CrushRule: c.Arguments.Find("rule"))
        {
            Erasure = c.Arguments.IsSet("erasure") ? ErasureProfile.Parse(c["erasure"]) : null,
        };
        PoolPreview pool = await c.Admin.Previews.CreatePoolAsync(c["pool"], layout, c.Token);
        ulong free = (await c.Admin.Cluster.GetSpaceUsageAsync(c.Token)).AvailableBytes;
        string Count(int failures) => Pluralize(failures, $"failed {pool.FailureDomain}");
        return ActionPlan.For(
            token => c.Admin.Pools.CreateAsync(c["pool"], layout, false, token),
            pool.Refusal is not null
                ? []
                :
                [
                    pool.FailuresWithoutLoss == 0
                        ? "It loses data when any one of its disks fails."
                        : $"It survives {Count(pool.FailuresWithoutLoss)} without losing data.",
                    pool.FailuresWithoutOutage == 0
                        ? $"Its I/O blocks while any {pool.FailureDomain} is down."
                        : $"Its I/O continues with {Count(pool.FailuresWithoutOutage)}.",
                    $"Each GiB takes {pool.Overhead:0.##} GiB of disk space. The free space holds at most {FormatBytes(free / pool.Overhead)}.",
                ]
        ) with
        {
            Verdict = pool.Refusal is null ? null : new(pool.Refusal),
        };
    }

    private static async Task<ActionPlan> PlanPoolRemovalAsync(PlanContext c)
    {
        (PoolInfo pool, PoolUsage? usage) = await FindPoolAsync(c);
        int volumes = (await c.Admin.Volumes.ListAsync(pool.Name, c.Token)).Count;

        // A PG that no OSD has reported counts as empty.
        bool isKnown =
            (await c.Admin.Pgs.ListAsync(pool: pool.Name, states: ["unknown"], cancellationToken: c.Token)).Count == 0;
        string amount =
            isKnown && usage is not null
                ? $"{FormatBytes(usage.Bytes)} in {usage.Objects} objects"
                : "an unknown amount of data, as the OSDs have not reported all PGs";
        return ActionPlan.For(
            token => c.Admin.Pools.RemoveAsync(pool, token),
            $"Everything in the pool is lost for good: {amount}.",
            pool.Name switch
            {
                "s3" => "That includes all S3 users, keys and buckets.",
                Backups.BackupCatalog.PoolName =>
                    "That includes all backup policies and targets, with their encryption keys.",
                _ =>
                    $"That includes {Pluralize(volumes, "volume")}, all snapshots, the trash, and the data of any S3 buckets in it.",
            }
        ) with
        {
            Confirm = pool.Name,
            Identity = $"{pool.Id}",
        };
    }

    private static string GetOtherClient(PlanContext c) =>
        c["client"] != WebAdmin.Client
            ? c["client"]
            : throw new AdminException(
                ErrorCode.Refused,
                "this is the console's own client, and changing it could lock everyone out; use 'cairn web allow' or 'deny'"
            );
}
