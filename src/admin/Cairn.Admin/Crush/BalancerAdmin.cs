using System.Collections.Immutable;
using System.Globalization;
using Cairn.Admin.Config;
using Cairn.Admin.Connection;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Admin.Crush;

/// <summary>Controls the automatic balancer, which runs on the monitor leader, and balances PGs manually.</summary>
public sealed class BalancerAdmin
{
    private const string ModeOption = "balancer_mode";

    private readonly MonitorConnection _monitors;

    internal BalancerAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Gets the balancer's settings, and computes its remaining work.</summary>
    public async Task<BalancerStatus> GetStatusAsync(CancellationToken cancellationToken = default)
    {
        GetConfigReply config = await _monitors.GetConfigAsync("mon", cancellationToken);
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);

        double maxDeviation = double.Parse(GetOption(config, "upmap_max_deviation"), CultureInfo.InvariantCulture);
        BalancerPlan plan = UpmapBalancer.ComputePlan(map, map.Pools.Keys, int.MaxValue, maxDeviation);
        return new BalancerStatus(
            GetOption(config, ModeOption),
            GetOption(config, "target_max_misplaced_ratio"),
            plan.DeviationBefore,
            plan.Moves,
            map.PgUpmapItems.Count
        );
    }

    /// <summary>Enables or disables automatic balancing. Existing upmap entries are kept.</summary>
    public Task<CommandOutcome> SetEnabledAsync(bool isEnabled, CancellationToken cancellationToken = default) =>
        new ConfigAdmin(_monitors).SetAsync("mon", ModeOption, isEnabled ? "upmap" : "off", cancellationToken);

    /// <summary>Computes upmap entries that balance PGs across OSDs, and optionally applies them.</summary>
    /// <param name="pools">The pools to balance, or none for all.</param>
    /// <param name="maxMoves">The maximum number of replicas to move.</param>
    /// <param name="maxDeviation">
    /// The number of PGs, at least 1, by which an OSD may deviate from its target for a pool.
    /// </param>
    public async Task<BalanceResult> BalanceAsync(
        IReadOnlyCollection<string> pools,
        bool apply,
        int maxMoves = 100,
        double maxDeviation = 1,
        CancellationToken cancellationToken = default
    )
    {
        if (double.IsNaN(maxDeviation) || maxDeviation < 1)
        {
            throw new AdminException(ErrorCode.Usage, "--max-deviation must be at least 1");
        }

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        long[] poolIds = pools.Count > 0 ? [.. pools.Select(name => map.RequirePool(name).Id)] : [.. map.Pools.Keys];
        BalancerPlan plan = UpmapBalancer.ComputePlan(map, poolIds, maxMoves, maxDeviation);

        bool shouldApply = apply && !plan.IsEmpty;
        if (shouldApply)
        {
            await _monitors.ApplyAsync(new() { UpmapPlan = plan.ToCommand(map) }, cancellationToken);
        }

        long replicas = map.Pools.Values.Sum(static p => (long)p.PgNum * p.Size);
        return new BalanceResult(
            Applied: shouldApply,
            plan.Moves,
            replicas,
            plan.DeviationBefore,
            plan.DeviationAfter,
            [.. ListChanges(map, plan)]
        );
    }

    /// <summary>Moves one replica or shard of a PG to another OSD, with an upmap entry.</summary>
    public async Task<CommandOutcome> MovePgAsync(
        string pg,
        int fromOsd,
        int toOsd,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        PgMover mover = new(map, map.RequirePg(pg));
        OsdId from = new(fromOsd);
        OsdId to = new(toOsd);
        string? reason = mover.GetRefusalReason(from, to);
        if (reason is not null)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"cannot move pg {pg} from {from} to {to}: {reason}");
        }

        return await _monitors.ApplyAsync(new() { UpmapPlan = mover.Plan(from, to).ToCommand(map) }, cancellationToken);
    }

    /// <summary>
    /// Gets an option from the central configuration, or its default. A monitor's own configuration file is not visible
    /// from here.
    /// </summary>
    private static string GetOption(GetConfigReply config, string name)
    {
        string? centralValue = config.Options.LastOrDefault(o => o.Name == name)?.Value;
        return centralValue ?? KnownOptions.Find(name)!.Default!;
    }

    private static IEnumerable<UpmapChange> ListChanges(OsdMap map, BalancerPlan plan)
    {
        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> planned) in plan.Items)
        {
            string before = FormatUpmapItems(map.PgUpmapItems.GetValueOrDefault(pg, []));
            yield return new UpmapChange($"{pg}", before, FormatUpmapItems(planned));
        }
    }

    private static string FormatUpmapItems(ImmutableArray<(OsdId From, OsdId To)> items)
    {
        if (items.IsEmpty)
        {
            return "-";
        }

        return string.Join(' ', items.Select(static item => $"{item.From.Value}>{item.To.Value}"));
    }
}

/// <summary>The balancer's settings and remaining work.</summary>
/// <param name="Deviation">The largest number of PGs by which an OSD deviates from its target.</param>
/// <param name="UpmapItems">The number of PGs that have upmap entries.</param>
public sealed record BalancerStatus(
    string Mode,
    string TargetMaxMisplacedRatio,
    double Deviation,
    int MovesLeft,
    int UpmapItems
);

/// <summary>A balancer plan. Deviations are in PGs.</summary>
/// <param name="Replicas">The number of PG replicas in the cluster.</param>
public sealed record BalanceResult(
    bool Applied,
    int Moves,
    long Replicas,
    double DeviationBefore,
    double DeviationAfter,
    IReadOnlyList<UpmapChange> Pgs
);

/// <summary>The upmap entries of a PG before and after a plan, for display.</summary>
public sealed record UpmapChange(string Pg, string Before, string After);
