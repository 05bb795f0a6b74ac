using Cairn.Admin.Pools;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn pool`.</summary>
internal static class PoolCommands
{
    public static Command Create() =>
        Group(
            "pool",
            "Manage pools.",
            Define(
                "create",
                "Create a pool.",
                PoolName,
                Layout(),
                Force("Create the pool even if there are too few OSDs to place all replicas."),
                (cli, name, layout, force) => cli.ShowAsync(cli.Admin.Pools.CreateAsync(name, layout, force, cli.Token))
            ),
            Define(
                "ls",
                "List pools.",
                Flag("--long -l", "Show each pool's size, PG count and CRUSH rule."),
                (cli, detail) =>
                    cli.ShowAsync(cli.Admin.Pools.ListAsync(cli.Token), pools =>
                        pools.Select(p => detail ? Format(p) : p.Name)
                    )
            ),
            Define(
                "rm",
                "Remove a pool and all its objects.",
                PoolName,
                Text("confirm-pool", "Pool name, repeated to confirm that all its objects will be deleted."),
                Confirm("Remove the pool even if it contains objects or volumes."),
                Force(
                    "Remove the pool even if it has open volumes. I/O to those volumes fails. Implies --yes-i-really-mean-it."
                ),
                (cli, name, again, confirm, force) =>
                    cli.ShowAsync(cli.Admin.Pools.RemoveAsync(name, again, confirm, force, cli.Token))
            ),
            Define(
                "rename",
                "Rename a pool.",
                PoolName,
                Text("new-name", "New name of the pool."),
                Confirm(
                    "Proceed even if clients lose access to open volumes, because their capabilities have only the old name."
                ),
                (cli, name, newName, confirm) =>
                    cli.ShowAsync(cli.Admin.Pools.RenameAsync(name, newName, confirm, cli.Token))
            ),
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
            ),
            Define(
                "get",
                "Show pool settings.",
                PoolName,
                Text("setting", "Pool setting to show, or 'all'.").Default("all"),
                (cli, pool, setting) =>
                    cli.ShowAsync(
                        cli.Admin.Pools.GetSettingsAsync(pool, setting == "all" ? null : setting, cli.Token),
                        all => all.Select(s => $"{s.Key}: {s.Value}")
                    )
            ),
            Define(
                "autoscale-status",
                "Show each pool's target PG count and how the PG autoscaler calculated that target.",
                cli =>
                    cli.ShowAsync(cli.Admin.Pools.GetAutoscalePlansAsync(cli.Token), static pools =>
                        [
                            .. TextTable.Format("POOL|MODE|>STORED|>PGS|>TARGET|REASON", pools, static p =>
                                [p.Pool, p.Mode, FormatBytes(p.Bytes), p.PgNum, p.Goal, p.Reason]
                            ),
                            .. pools
                                .Where(static p => p.Next > p.PgNum)
                                .Select(static p =>
                                    p.BlockedBy.Length == 0
                                        ? $"pool '{p.Pool}' will be scaled up to {p.Next} PGs"
                                        : $"pool '{p.Pool}' cannot be scaled to {p.Next} PGs yet: {p.BlockedBy}"
                                ),
                        ]
                    )
            )
        );

    public static string Format(PoolInfo p) =>
        $"pool {p.Id} '{p.Name}' {p.Type} size {p.Size} min_size {p.MinSize} crush_rule {p.CrushRule} pg_num {p.PgNum} pgp_num {p.PgpNum} "
        + (p.DataShards > 0 ? $"profile {p.DataShards}+{p.Size - p.DataShards} stripe_unit {p.StripeUnitBytes} " : "")
        + $"flags {p.Flags}";

    private static Parameter<PoolLayout> Layout()
    {
        Parameter<uint?> pgs = Value<uint?>(
            "--pg-num",
            "Fixed number of placement groups. If omitted, the autoscaler adds PGs as the pool grows."
        );
        Parameter<int?> size = Value<int?>(
            "--size",
            "Number of replicas of each object. Default: osd_pool_default_size."
        );
        Parameter<int?> minSize = Value<int?>(
            "--min-size",
            "Minimum number of OSDs that a PG needs to serve I/O. Default: half the size, rounded up, or K+1 (K if M is 1)."
        );
        Parameter<string> rule = Text("--rule", "CRUSH rule name.");
        Parameter<ErasureProfile?> erasure = Value<ErasureProfile?>(
            "--erasure K+M",
            "Store K data shards and M parity shards instead of replicas, such as 4+2.",
            ErasureProfile.Parse
        );
        Parameter<int?> unit = Value<int?>(
            "--unit BYTES",
            "Stripe unit of an erasure-coded pool. Default: 16KiB.",
            static text => (int)Math.Clamp(ParseBytes(text), 1, 1 << 30)
        );
        Parameter<string> domain = Text(
            "--failure-domain TYPE",
            "Type of bucket that holds at most one shard. Default: host."
        );
        return Combine([pgs, size, minSize, rule, erasure, unit, domain], cli => new PoolLayout(
            pgs.Get(cli),
            size.Get(cli),
            minSize.Get(cli),
            rule.Get(cli)
        )
        {
            Erasure =
                erasure.Get(cli) is { } profile
                    ? profile with
                    {
                        UnitBytes = unit.Get(cli),
                        FailureDomain = domain.Get(cli),
                    }
                : unit.Get(cli) is null && string.IsNullOrEmpty(domain.Get(cli)) ? null
                : throw Usage("--unit and --failure-domain require --erasure"),
        });
    }
}
