using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Operations;
using Cairn.Admin.Pgs;
using Cairn.Admin.Pools;
using Cairn.Admin.Status;
using Cairn.Admin.Volumes;
using Cairn.Hosting;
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
    private static readonly ActionField[] NewPool =
    [
        Text("pool", "Name"),
        Text("--size", "Replicas", "3", "2"),
        Text("--erasure", "Or erasure coding, as K+M", "4+2", "2+2", "8+3"),
        Text("--rule", "CRUSH rule"),
    ];
    private static readonly ActionField Setting = Text("setting", "Setting", PoolAdmin.SettingNames);
    private static readonly ActionField Value = Text("value", "Value");

    public static ConsoleAction[] All { get; } =
    [
        new("pool create", "Create pool", NewPool, PlanNewPoolAsync),
        new("pool set", "Change setting", [Pool, Setting, Value], PlanSettingAsync),
        new("pool rm", "Remove pool", [Pool], PlanPoolRemovalAsync)
        {
            Positional = static arguments => [arguments["pool"], arguments["pool"]],
            FixedOptions = ["--yes-i-really-mean-it"],
        },
        new("health mute", "Mute", [Check, Text("--ttl", "For how long", "1h", "1d")], PlanMuteAsync),
        new("health unmute", "Unmute", [Check], PlanUnmuteAsync),
        new("crash archive", "Archive crash reports", [], PlanCrashArchiveAsync) { FixedOptions = ["--all"] },
        new("encryption set-mode secure", "Encrypt the network", [], PlanEncryptionAsync),
        new("config set", "Set option", [.. Option, Value], PlanSetOptionAsync),
        new("config rm", "Reset option", Option, PlanResetOptionAsync),
        new("auth add", "Add client", Capabilities, PlanNewClientAsync)
        {
            Positional = FormatCapabilities,
            ManagesAccess = true,
        },
        new("auth caps", "Change role", Capabilities, PlanRoleChangeAsync)
        {
            Positional = FormatCapabilities,
            ManagesAccess = true,
        },
        new("auth rm", "Remove client", [Client], PlanClientRemovalAsync),
    ];

    /// <summary>
    /// Plans the creation of a pool. The preview shows either the monitors' refusal, or what the pool would survive and
    /// hold.
    /// </summary>
    private static async Task<ActionPlan> PlanNewPoolAsync(PlanContext context)
    {
        string name = context["pool"];
        int? size = checked((int?)context.Arguments.GetNumber("size"));
        ErasureProfile? erasure = context.Arguments.IsSet("erasure") ? ErasureProfile.Parse(context["erasure"]) : null;
        PoolLayout layout = new(Size: size, CrushRule: context.Arguments.Find("rule")) { Erasure = erasure };

        PoolPreview preview = await context.Admin.Previews.CreatePoolAsync(name, layout, context.Token);
        SpaceUsage space = await context.Admin.Cluster.GetSpaceUsageAsync(context.Token);

        ActionPlan plan = ActionPlan.For(token => context.Admin.Pools.CreateAsync(name, layout, force: false, token));
        if (preview.Refusal is not null)
        {
            return plan with { Verdict = new Verdict(preview.Refusal) };
        }

        return plan with
        {
            Effects = DescribeNewPool(preview, space.AvailableBytes),
        };
    }

    private static string[] DescribeNewPool(PoolPreview pool, ulong freeBytes)
    {
        string failedDomain = $"failed {pool.FailureDomain}";
        string durability =
            pool.FailuresWithoutLoss == 0
                ? "It loses data when any one of its disks fails."
                : $"It survives {Pluralize(pool.FailuresWithoutLoss, failedDomain)} without losing data.";
        string availability =
            pool.FailuresWithoutOutage == 0
                ? $"Its I/O blocks while any {pool.FailureDomain} is down."
                : $"Its I/O continues with {Pluralize(pool.FailuresWithoutOutage, failedDomain)}.";
        string capacity =
            $"Each GiB takes {pool.Overhead:0.##} GiB of disk space. "
            + $"The free space holds at most {FormatBytes(freeBytes / pool.Overhead)}.";
        return [durability, availability, capacity];
    }

    /// <summary>
    /// Plans a change to a setting of a pool. The user must confirm one that reduces the redundancy by typing the
    /// pool's name.
    /// </summary>
    private static async Task<ActionPlan> PlanSettingAsync(PlanContext context)
    {
        (PoolInfo pool, PoolUsage? usage) = await FindPoolAsync(context);
        string setting = context["setting"];
        string value = context["value"];
        string current = await GetSettingAsync(context, pool.Name, setting);

        bool reducesRedundancy = ReducesRedundancy(setting, current, value);
        string warning = reducesRedundancy
            ? "The pool then survives fewer failures."
            : GetQuotaWarning(setting, value, usage);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Pools.SetAsync(pool.Reference, setting, value, force: false, token),
            $"It is {current} now. {warning}"
        );
        plan = plan.BoundTo(pool.Reference);
        if (reducesRedundancy)
        {
            plan = plan.WithConfirmation(pool.Name);
        }

        ChangePreview preview = await context.Admin.Previews.SetPoolAsync(pool.Name, setting, value, context.Token);
        return OsdActions.WithPreview(plan, preview);
    }

    private static async Task<string> GetSettingAsync(PlanContext context, string poolName, string setting)
    {
        IReadOnlyDictionary<string, string> settings = await context.Admin.Pools.GetSettingsAsync(
            poolName,
            setting,
            context.Token
        );
        return settings[setting];
    }

    private static bool ReducesRedundancy(string setting, string current, string value)
    {
        if (setting is not ("size" or "min_size"))
        {
            return false;
        }

        return int.TryParse(value, out int copies) && copies < int.Parse(current, provider: null);
    }

    /// <returns>An empty string unless the new value is a quota that the pool has already reached.</returns>
    private static string GetQuotaWarning(string setting, string value, PoolUsage? usage) =>
        IsQuotaAlreadyReached(setting, value, usage) ? "**The pool is then full, and writes block.**" : "";

    /// <summary>Whether the setting is a quota, and the pool already uses at least its new value.</summary>
    private static bool IsQuotaAlreadyReached(string setting, string value, PoolUsage? usage)
    {
        ulong? used = setting switch
        {
            "quota_max_bytes" => usage?.Bytes,
            "quota_max_objects" => usage?.Objects,
            _ => null,
        };
        long quota = QuantityParser.ParseBytes(value) ?? 0;
        return quota > 0 && used is not null && (ulong)quota <= used;
    }

    /// <summary>
    /// Plans the removal of a pool. The plan says what would be lost, and the user must type the pool's name.
    /// </summary>
    private static async Task<ActionPlan> PlanPoolRemovalAsync(PlanContext context)
    {
        (PoolInfo pool, PoolUsage? usage) = await FindPoolAsync(context);
        IReadOnlyList<VolumeReport> volumes = await context.Admin.Volumes.ListAsync(pool.Name, context.Token);

        // If no OSD has reported a PG, the usage counts it as empty, and could therefore understate the loss.
        IReadOnlyList<PgReport> unreported = await context.Admin.Pgs.ListAsync(
            pool: pool.Name,
            states: ["unknown"],
            cancellationToken: context.Token
        );
        string amount =
            unreported.Count == 0 && usage is not null
                ? $"{FormatBytes(usage.Bytes)} in {usage.Objects} objects"
                : "an unknown amount of data, as the OSDs have not reported all PGs";

        string? s3Loss = await context.Admin.Pools.DescribeS3LossAsync(pool.Name, context.Token);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Pools.RemoveAsync(pool.Reference, pool.Name, confirm: true, force: false, token),
            $"Everything in the pool is lost for good: {amount}.",
            DescribePoolContents(pool.Name, volumes.Count, s3Loss)
        );
        return plan.BoundTo(pool.Reference).WithConfirmation(pool.Name);
    }

    private static string DescribePoolContents(string pool, int volumeCount, string? s3Loss)
    {
        if (pool == "s3")
        {
            return $"That includes {s3Loss ?? "all S3 users, keys and buckets"}.";
        }

        if (pool == Backups.BackupCatalog.PoolName)
        {
            return "That includes all backup policies and targets, with their encryption keys.";
        }

        string volumes = Pluralize(volumeCount, "volume");
        string buckets = s3Loss is null ? "" : $" It also includes {s3Loss}.";
        return $"That includes {volumes}, all snapshots, and the trash.{buckets}";
    }

    private static async Task<(PoolInfo Pool, PoolUsage? Usage)> FindPoolAsync(PlanContext context)
    {
        string name = context["pool"];
        IReadOnlyList<PoolInfo> pools = await context.Admin.Pools.ListAsync(context.Token);
        PoolInfo pool = pools.FirstOrDefault(p => p.Name == name)
            ?? throw new AdminException(ErrorCode.PoolNotFound, $"pool '{name}' does not exist");

        SpaceUsage space = await context.Admin.Cluster.GetSpaceUsageAsync(context.Token);
        PoolUsage? usage = space.Pools.FirstOrDefault(p => p.Id == pool.Id);
        return (pool, usage);
    }

    private static Task<ActionPlan> PlanMuteAsync(PlanContext context)
    {
        string ttl = context.Arguments.Find("ttl") ?? "0";
        TimeSpan duration = QuantityParser.ParseDuration(ttl)
            ?? throw new FormatException($"invalid duration '{context["ttl"]}': expected a value such as 10m or 2h");

        return ActionPlan.For(
            token => context.Admin.Cluster.MuteAsync(context["code"], duration, sticky: false, token),
            "The check no longer affects the cluster's health, unless it gets worse. The problem remains."
        );
    }

    private static Task<ActionPlan> PlanUnmuteAsync(PlanContext context) =>
        ActionPlan.For(token => context.Admin.Cluster.UnmuteAsync(context["code"], token));

    private static Task<ActionPlan> PlanCrashArchiveAsync(PlanContext context)
    {
        return ActionPlan.For(
            token => context.Admin.Cluster.ArchiveCrashesAsync([], token),
            "The reports are kept, but no longer raise a warning."
        );
    }

    private static Task<ActionPlan> PlanEncryptionAsync(PlanContext context)
    {
        return ActionPlan.For(
            token => context.Admin.Encryption.SetModeAsync(isSecure: true, token),
            "Daemons and clients switch to TLS without a restart. That costs CPU time."
        );
    }

    private static Task<ActionPlan> PlanSetOptionAsync(PlanContext context)
    {
        string name = context["option"];
        List<string> effects = [];
        foreach (OptionDescription option in ConfigAdmin.Describe().Where(o => o.Name == name))
        {
            string delay = option.RequiresRestart
                ? "It takes effect when the daemons are restarted."
                : "It takes effect within seconds.";
            effects.Add(option.Description);
            effects.Add(delay);
        }

        return ActionPlan.For(
            token => context.Admin.Config.SetAsync(context["who"], name, context["value"], token),
            effects
        );
    }

    private static Task<ActionPlan> PlanResetOptionAsync(PlanContext context)
    {
        return ActionPlan.For(
            token => context.Admin.Config.RemoveAsync(context["who"], context["option"], token),
            "The configuration file or the default applies again."
        );
    }

    private static Task<ActionPlan> PlanNewClientAsync(PlanContext context)
    {
        return ActionPlan.For(
            token => context.Admin.Auth.AddClientAsync(context["client"], GetCapabilities(context), token),
            "A person needs a name that begins with client.web-, and a link from `cairn web login --user`. "
                + "A program needs a token from `cairn auth token`.",
            DescribeOsdAccess(context)
        );
    }

    private static async Task<ActionPlan> PlanRoleChangeAsync(PlanContext context)
    {
        ClientInfo client = await context.Admin.Auth.GetClientAsync(GetOtherClient(context), context.Token);

        ClientCapabilities caps = GetCapabilities(context);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Auth.SetCapabilitiesAsync(client.Reference, caps, confirm: false, token),
            $"These replace all capabilities of {client.Entity}. Its sessions in the console end.",
            DescribeOsdAccess(context)
        );
        return plan.BoundTo(client.Reference);
    }

    private static async Task<ActionPlan> PlanClientRemovalAsync(PlanContext context)
    {
        ClientInfo client = await context.Admin.Auth.GetClientAsync(GetOtherClient(context), context.Token);

        string certificates = Pluralize(client.Certificates.Count, "known certificate");
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Auth.RemoveClientAsync(client.Reference, cancellationToken: token),
            $"Its capabilities, its secrets and its {certificates} are lost. Programs that use it lose access at once."
        );
        return plan.BoundTo(client.Reference).WithConfirmation(client.Entity);
    }

    private static ClientCapabilities GetCapabilities(PlanContext context) => new(context["mon"], context["osd"]);

    private static string DescribeOsdAccess(PlanContext context)
    {
        if (context.Arguments.IsSet("osd"))
        {
            return "It can access stored data as specified.";
        }

        if (context["mon"].Contains("pool=", StringComparison.Ordinal))
        {
            return "**This role works only if you repeat it as the OSD capabilities.**";
        }

        return "It cannot access stored data.";
    }

    private static string[] FormatCapabilities(ActionArguments arguments)
    {
        string[] words = [arguments["client"], "mon", arguments["mon"]];
        return arguments.IsSet("osd") ? [.. words, "osd", arguments["osd"]] : words;
    }

    /// <summary>Returns the client that the action names, and throws if that is the console's own client.</summary>
    private static string GetOtherClient(PlanContext context)
    {
        string client = context["client"];
        if (client == WebAdmin.Client)
        {
            throw new AdminException(
                ErrorCode.Refused,
                "this is the console's own client, and changing it could lock everyone out; "
                    + "use 'cairn web allow' or 'deny'"
            );
        }

        return client;
    }
}
