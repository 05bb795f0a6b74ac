using Cairn.Admin.Pools;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn pool`.</summary>
internal static class PoolCommands
{
    private const int MaxStripeUnit = 1 << 30;

    public static Command Create() =>
        Group(
            "pool",
            "Manage pools.",
            DefineCreate(),
            DefineList(),
            DefineRemove(),
            DefineRename(),
            DefineSet(),
            DefineGet(),
            DefineWiden(),
            DefineAutoscaleStatus()
        );

    public static string Format(PoolInfo pool)
    {
        string erasure = "";
        if (pool.DataShards > 0)
        {
            long parityShards = pool.Size - pool.DataShards;
            erasure = $"profile {pool.DataShards}+{parityShards} stripe_unit {pool.StripeUnitBytes} ";
        }

        return $"pool {pool.Id} '{pool.Name}' {pool.Type} size {pool.Size} min_size {pool.MinSize} "
            + $"crush_rule {pool.CrushRule} pg_num {pool.PgNum} pgp_num {pool.PgpNum} {erasure}flags {pool.Flags}";
    }

    private static Command DefineCreate() =>
        Define(
            "create",
            "Create a pool.",
            PoolName,
            Layout(),
            Force("Create the pool even if there are too few OSDs to place all replicas."),
            (cli, name, layout, force) => cli.ShowAsync(cli.Admin.Pools.CreateAsync(name, layout, force, cli.Token))
        );

    private static Command DefineList() =>
        Define("ls", "List pools.", Flag("--long -l", "Show each pool's size, PG count and CRUSH rule."), ListAsync);

    private static async Task ListAsync(Invocation cli, bool detail)
    {
        IReadOnlyList<PoolInfo> pools = await cli.Admin.Pools.ListAsync(cli.Token);
        await cli.Show(pools, _ => pools.Select(pool => detail ? Format(pool) : pool.Name));
    }

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove a pool and all its objects.",
            PoolName,
            Text("confirm-pool", "Pool name, repeated to confirm that all its objects will be deleted."),
            Confirm("Remove the pool even if it contains objects or volumes."),
            Force(
                "Remove the pool even if it has open volumes. I/O to those volumes fails. "
                    + "Implies --yes-i-really-mean-it."
            ),
            (cli, name, again, confirm, force) =>
                cli.ShowAsync(cli.Admin.Pools.RemoveAsync(name, again, confirm, force, cli.Token))
        );

    private static Command DefineRename() =>
        Define(
            "rename",
            "Rename a pool.",
            PoolName,
            Text("new-name", "New name of the pool."),
            Confirm(
                "Proceed even if clients lose access to open volumes or S3 buckets, "
                    + "because their capabilities have only the old name."
            ),
            (cli, name, newName, confirm) =>
                cli.ShowAsync(cli.Admin.Pools.RenameAsync(name, newName, confirm, cli.Token))
        );

    private static Command DefineSet() =>
        Define(
            "set",
            "Change a pool setting.",
            PoolName,
            Text("setting", $"Pool setting: one of {string.Join(", ", PoolAdmin.SettingNames)}."),
            Text("value", "New value. Sizes and durations can have units, such as 10GiB or 12h."),
            Force(
                "Allow a pool size of 1, a size that does not fit, or a min_size that some PGs do not currently reach."
            ),
            (cli, pool, setting, value, force) =>
                cli.ShowAsync(cli.Admin.Pools.SetAsync(pool, setting, value, force, cli.Token))
        );

    private static Command DefineGet() =>
        Define(
            "get",
            "Show pool settings.",
            PoolName,
            Text("setting", "Pool setting to show, or 'all'.").Default("all"),
            ShowSettingsAsync
        );

    private static async Task ShowSettingsAsync(Invocation cli, string pool, string setting)
    {
        string? filter = setting == "all" ? null : setting;
        IReadOnlyDictionary<string, string> settings = await cli.Admin.Pools.GetSettingsAsync(pool, filter, cli.Token);
        await cli.Show(settings, static all => all.Select(static entry => $"{entry.Key}: {entry.Value}"));
    }

    private static Command DefineWiden() =>
        Define(
            "widen",
            "Spread pools over the hosts and add replicas, as far as the cluster has grown.",
            Texts("pools", "Pool names."),
            Force("Proceed even if the data may not fit."),
            (cli, pools, force) => cli.ShowAsync(cli.Admin.Pools.WidenAsync(pools, force, cli.Token))
        );

    private static Command DefineAutoscaleStatus() =>
        Define(
            "autoscale-status",
            "Show each pool's target PG count and how the PG autoscaler calculated that target.",
            cli => cli.ShowAsync(cli.Admin.Pools.GetAutoscalePlansAsync(cli.Token), FormatAutoscalePlans)
        );

    private static IEnumerable<string> FormatAutoscalePlans(IReadOnlyList<AutoscalePlan> plans)
    {
        IEnumerable<string> table = TextTable.Format("POOL|MODE|>STORED|>PGS|>TARGET|REASON", plans, static plan =>
            [plan.Pool, plan.Mode, FormatBytes(plan.Bytes), plan.PgNum, plan.Goal, plan.Reason]
        );
        IEnumerable<AutoscalePlan> growing = plans.Where(static plan => plan.Next > plan.PgNum);
        return [.. table, .. growing.Select(FormatNextStep)];
    }

    private static string FormatNextStep(AutoscalePlan plan) =>
        plan.BlockedBy.Length == 0
            ? $"pool '{plan.Pool}' will be scaled up to {plan.Next} PGs"
            : $"pool '{plan.Pool}' cannot be scaled to {plan.Next} PGs yet: {plan.BlockedBy}";

    /// <summary>Creates the options of `cairn pool create` that determine how the pool stores its objects.</summary>
    private static Parameter<PoolLayout> Layout()
    {
        Parameter<uint?> pgs = Value<uint?>(
            "--pg-num",
            "Fixed number of placement groups. If omitted, the autoscaler adds PGs as the pool grows."
        );
        Parameter<int?> size = Value<int?>(
            "--size",
            "Number of replicas of each object. Default: osd_pool_default_size, or as many as the cluster allows."
        );
        Parameter<int?> minSize = Value<int?>(
            "--min-size",
            "Minimum number of OSDs that a PG needs to serve I/O. "
                + "Default: half the size, rounded up, or K+1 (K if M is 1)."
        );
        Parameter<string> rule = Text("--rule", "CRUSH rule name.");
        Parameter<string> domain = Text(
            "--failure-domain TYPE",
            "Type of bucket that holds at most one replica or shard. Default: host, or osd on a single host."
        );
        Parameter<ErasureProfile?> erasure = Erasure();

        return Combine([pgs, size, minSize, rule, domain, erasure], cli =>
        {
            PoolLayout layout = new(pgs.Get(cli), size.Get(cli), minSize.Get(cli), rule.Get(cli));
            return layout with { FailureDomain = domain.Get(cli), Erasure = erasure.Get(cli) };
        });
    }

    /// <summary>Creates the options of an erasure-coded pool. Their value is null for a replicated pool.</summary>
    private static Parameter<ErasureProfile?> Erasure()
    {
        Parameter<ErasureProfile?> profile = Value<ErasureProfile?>(
            "--erasure K+M",
            "Store K data shards and M parity shards instead of replicas, such as 4+2.",
            ErasureProfile.Parse
        );
        Parameter<int?> unit = Value<int?>(
            "--unit BYTES",
            "Stripe unit of an erasure-coded pool. Default: 16KiB.",
            static text => (int)Math.Clamp(ParseBytes(text), 1, MaxStripeUnit)
        );

        return Combine([profile, unit], cli => CompleteProfile(profile.Get(cli), unit.Get(cli)));
    }

    private static ErasureProfile? CompleteProfile(ErasureProfile? profile, int? unitBytes)
    {
        if (profile is not null)
        {
            return profile with { UnitBytes = unitBytes };
        }

        if (unitBytes is not null)
        {
            throw Usage("--unit requires --erasure");
        }

        return null;
    }
}
