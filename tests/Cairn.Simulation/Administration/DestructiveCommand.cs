using System.Globalization;
using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Administration;

/// <summary>A command that can take replicas away from a PG, or make it need more.</summary>
public sealed record DestructiveCommand(string Name, Func<DestructiveCommand.Target, Command> Create)
{
    public const string PoolName = "sim";

    public static IReadOnlyList<DestructiveCommand> All { get; } = [new("osd down", static t => new()
            {
                OsdDown = new() { Osds = { t.Osd }, Force = t.Force },
            }), new("osd out", static t => new()
            {
                OsdOut = new() { Osds = { t.Osd }, Force = t.Force },
            }), new("osd reweight", static t => new()
            {
                OsdReweight = new()
                {
                    Osd = t.Osd,
                    Weight = 0,
                    Force = t.Force,
                },
            }), new("osd destroy", static t => new()
            {
                OsdDestroy = new() { Osd = t.Osd, Confirm = t.Force },
            }), new("osd rm", static t => new()
            {
                OsdRemove = new() { Osd = t.Osd, Confirm = t.Force },
            }), new("osd drain", static t => new()
            {
                OperationStart = new()
                {
                    Kind = OperationKind.Drain,
                    Osds = { t.Osd },
                    Force = t.Force,
                },
            }), new("osd retire", static t => new()
            {
                OperationStart = new() { Kind = OperationKind.Retire, Osds = { t.Osd } },
            }), new("osd replace", static t => new()
            {
                OperationStart = new() { Kind = OperationKind.Replace, Osds = { t.Osd } },
            }), new("osd replace --now", static t => new()
            {
                OperationStart = new()
                {
                    Kind = OperationKind.Replace,
                    Osds = { t.Osd },
                    SkipDrain = true,
                },
            }), new("host rm", static t => new()
            {
                OperationStart = new() { Kind = OperationKind.RemoveHost, Host = t.Host },
            }), new("maintenance enter", static t => new()
            {
                OsdMaintenance = new()
                {
                    Osds = { t.HostOsds },
                    Maintenance = true,
                    Force = t.Force,
                },
            }), new("crush reweight", static t => new()
            {
                CrushReweight = new()
                {
                    Item = t.Item,
                    Weight = 0,
                    Force = t.Force,
                },
            }), new("crush rm", static t => new()
            {
                CrushRemove = new() { Item = t.Item, Force = t.Force },
            }), new("crush move", static t => new()
            {
                CrushMove = new()
                {
                    Item = t.Item,
                    Location =
                    {
                        new CrushLocation { Type = "host", Name = t.NextHost },
                    },
                    Force = t.Force,
                },
            }), new("pool set min_size", static t => SetPool("min_size", t.Cluster.PoolSize, t.Force)), new("pool set size +1", static t => SetPool("size", t.Cluster.PoolSize + 1, t.Force)), new("pool set size -1", static t => SetPool("size", t.Cluster.PoolSize - 1, t.Force))];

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
