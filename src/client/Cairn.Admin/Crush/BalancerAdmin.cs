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

        // A monitor's own configuration file is not visible from here.
        string Get(string name) =>
            config.Options.LastOrDefault(o => o.Name == name)?.Value ?? KnownOptions.Find(name)!.Default!;
        double deviation = double.Parse(Get("upmap_max_deviation"), CultureInfo.InvariantCulture);
        BalancerPlan plan = UpmapBalancer.ComputePlan(map, map.Pools.Keys, int.MaxValue, deviation);
        return new(
            Get(ModeOption),
            Get("target_max_misplaced_ratio"),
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
        if (!(maxDeviation >= 1))
        {
            throw new AdminException(ErrorCode.Usage, "--max-deviation must be at least 1");
        }

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        long[] ids = pools.Count > 0 ? [.. pools.Select(name => map.RequirePool(name).Id)] : [.. map.Pools.Keys];
        BalancerPlan plan = UpmapBalancer.ComputePlan(map, ids, maxMoves, maxDeviation);
        apply &= !plan.IsEmpty;
        await (
            apply
                ? _monitors.ApplyAsync(new() { UpmapPlan = plan.ToCommand(map) }, cancellationToken)
                : Task.CompletedTask
        );
        static string Format(ImmutableArray<(OsdId From, OsdId To)> items) =>
            items.IsEmpty ? "-" : string.Join(' ', items.Select(static i => $"{i.From.Value}>{i.To.Value}"));
        return new BalanceResult(
            apply,
            plan.Moves,
            map.Pools.Values.Sum(static p => (long)p.PgNum * p.Size),
            plan.DeviationBefore,
            plan.DeviationAfter,
            [
                .. plan.Items.Select(i => new UpmapChange(
                    $"{i.Key}",
                    Format(map.PgUpmapItems.GetValueOrDefault(i.Key, [])),
                    Format(i.Value)
                )),
            ]
        );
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
