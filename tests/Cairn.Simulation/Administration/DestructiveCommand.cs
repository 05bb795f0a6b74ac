using System.Globalization;
using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Administration;

/// <summary>A command that can take replicas away from a PG, or make it need more.</summary>
public sealed record DestructiveCommand(string Name, Func<DestructiveCommand.Target, Command> Create)
{
    public const string PoolName = "sim";

    public static IReadOnlyList<DestructiveCommand> All { get; } =
    [
        new("osd down", MarkDown),
        new("osd out", MarkOut),
        new("osd reweight", ReweightOsd),
        new("osd destroy", DestroyOsd),
        new("osd rm", RemoveOsd),
        new("osd drain", DrainOsd),
        new("osd retire", RetireOsd),
        new("osd replace", ReplaceOsd),
        new("osd replace --now", ReplaceOsdNow),
        new("host rm", RemoveHost),
        new("maintenance enter", EnterMaintenance),
        new("crush reweight", ReweightCrushItem),
        new("crush rm", RemoveCrushItem),
        new("crush move", MoveCrushItem),
        new("pool set min_size", RaiseMinSize),
        new("pool set size +1", RaiseSize),
        new("pool set size -1", LowerSize),
    ];

    private static Command MarkDown(Target target) =>
        new()
        {
            OsdDown = new() { Osds = { target.Osd }, Force = target.Force },
        };

    private static Command MarkOut(Target target) =>
        new()
        {
            OsdOut = new() { Osds = { target.Osd }, Force = target.Force },
        };

    private static Command ReweightOsd(Target target) =>
        new()
        {
            OsdReweight = new()
            {
                Osd = target.Osd,
                Weight = 0,
                Force = target.Force,
            },
        };

    private static Command DestroyOsd(Target target) =>
        new()
        {
            OsdDestroy = new() { Osd = target.Osd, Confirm = target.Force },
        };

    private static Command RemoveOsd(Target target) =>
        new()
        {
            OsdRemove = new() { Osd = target.Osd, Confirm = target.Force },
        };

    private static Command DrainOsd(Target target) =>
        new()
        {
            OperationStart = new()
            {
                Kind = OperationKind.Drain,
                Osds = { target.Osd },
                Force = target.Force,
            },
        };

    private static Command RetireOsd(Target target) =>
        new()
        {
            OperationStart = new() { Kind = OperationKind.Retire, Osds = { target.Osd } },
        };

    private static Command ReplaceOsd(Target target) =>
        new()
        {
            OperationStart = new() { Kind = OperationKind.Replace, Osds = { target.Osd } },
        };

    private static Command ReplaceOsdNow(Target target) =>
        new()
        {
            OperationStart = new()
            {
                Kind = OperationKind.Replace,
                Osds = { target.Osd },
                SkipDrain = true,
            },
        };

    private static Command RemoveHost(Target target) =>
        new()
        {
            OperationStart = new() { Kind = OperationKind.RemoveHost, Host = target.Host },
        };

    private static Command EnterMaintenance(Target target) =>
        new()
        {
            OsdMaintenance = new()
            {
                Osds = { target.HostOsds },
                Maintenance = true,
                Force = target.Force,
            },
        };

    private static Command ReweightCrushItem(Target target) =>
        new()
        {
            CrushReweight = new()
            {
                Item = target.Item,
                Weight = 0,
                Force = target.Force,
            },
        };

    private static Command RemoveCrushItem(Target target) =>
        new()
        {
            CrushRemove = new() { Item = target.Item, Force = target.Force },
        };

    private static Command MoveCrushItem(Target target) =>
        new()
        {
            CrushMove = new()
            {
                Item = target.Item,
                Location =
                {
                    new CrushLocation { Type = "host", Name = target.NextHost },
                },
                Force = target.Force,
            },
        };

    private static Command RaiseMinSize(Target target) => SetPool("min_size", target.Cluster.PoolSize, target.Force);

    private static Command RaiseSize(Target target) => SetPool("size", target.Cluster.PoolSize + 1, target.Force);

    private static Command LowerSize(Target target) => SetPool("size", target.Cluster.PoolSize - 1, target.Force);

    private static Command SetPool(string variable, int value, bool force) =>
        new()
        {
            PoolSet = new()
            {
                Pool = PoolName,
                Variable = variable,
                Value = value.ToString(CultureInfo.InvariantCulture),
                Force = force,
            },
        };

    /// <summary>The OSD that a command is aimed at. Commands for hosts use its host.</summary>
    /// <param name="Force">Whether to pass the flag that skips the safety check, if the command has one.</param>
    public sealed record Target(ClusterOptions Cluster, int Osd, bool Force)
    {
        public string Item => FormattableString.Invariant($"osd.{Osd}");

        public string Host => Cluster.GetHost(Osd);

        public string NextHost => Cluster.GetHost((Osd + Cluster.OsdsPerHost) % Cluster.OsdCount);

        public IEnumerable<int> HostOsds =>
            Enumerable.Range(0, Cluster.OsdCount).Where(o => Cluster.GetHost(o) == Host);
    }
}
