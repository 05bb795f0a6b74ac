using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Monitor.Raft;

/// <summary>A monitor of the cluster, with its gRPC and Raft addresses.</summary>
internal sealed record MonitorPeer(string Name, HostPort Address, HostPort RaftAddress)
{
    public static MonitorPeer From(MonitorEntry entry) =>
        new(entry.Name, HostPort.Parse(entry.Address), HostPort.Parse(entry.RaftAddress));

    /// <summary>Checks that all gRPC and Raft addresses of the monitors differ from each other.</summary>
    /// <exception cref="ConfigException">An address is used twice.</exception>
    public static void RequireDistinctAddresses(IEnumerable<MonitorPeer> monitors)
    {
        List<(HostPort Address, string User)> uses = [];
        foreach (MonitorPeer monitor in monitors)
        {
            string user = $"mon.{monitor.Name}";
            uses.Add((monitor.Address, user));
            uses.Add((monitor.RaftAddress, user));
        }

        ILookup<HostPort, string> usersByAddress = uses.ToLookup(static use => use.Address, static use => use.User);
        foreach (IGrouping<HostPort, string> users in usersByAddress)
        {
            if (users.Count() > 1)
            {
                throw new ConfigException(
                    ErrorCode.OptionInvalid,
                    $"address {users.Key} is used twice, by {string.Join(" and ", users)}; "
                        + "each mon_addr and mon_raft_addr must be unique"
                );
            }
        }
    }

    public MonitorEntry ToEntry() => new(Name, Address.ToString(), RaftAddress.ToString());
}
