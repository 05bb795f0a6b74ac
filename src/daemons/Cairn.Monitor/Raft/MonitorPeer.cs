using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Monitor.Raft;

/// <summary>A monitor of the cluster, with its gRPC and Raft addresses.</summary>
internal sealed record MonitorPeer(string Name, HostPort Address, HostPort RaftAddress)
{
    public static MonitorPeer From(MonitorEntry entry) =>
        new(entry.Name, HostPort.Parse(entry.Address), HostPort.Parse(entry.RaftAddress));

    /// <exception cref="ConfigException">An address is used twice.</exception>
    public static void RequireDistinctAddresses(IEnumerable<MonitorPeer> monitors)
    {
        if (
            monitors
                .SelectMany(
                    static m => new[] { m.Address, m.RaftAddress },
                    static (m, address) => (m.Name, Address: address)
                )
                .GroupBy(static m => m.Address, static m => $"mon.{m.Name}")
                .FirstOrDefault(static g => g.Count() > 1) is
            { } shared
        )
        {
            throw new ConfigException(
                ErrorCode.OptionInvalid,
                $"address {shared.Key} is used twice, by {string.Join(" and ", shared)}; each mon_addr and mon_raft_addr must be unique"
            );
        }
    }

    public MonitorEntry ToEntry() => new(Name, Address.ToString(), RaftAddress.ToString());
}
