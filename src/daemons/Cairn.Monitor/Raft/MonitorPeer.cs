using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Monitor.Raft;

/// <summary>A monitor of the cluster, with its gRPC and Raft addresses.</summary>
internal sealed record MonitorPeer(string Name, HostPort Address, HostPort RaftAddress)
{
    public static MonitorPeer From(MonitorEntry entry) => new(entry.Name, HostPort.Parse(entry.Address), HostPort.Parse(entry.RaftAddress));

    public MonitorEntry ToEntry() => new(Name, Address.ToString(), RaftAddress.ToString());
}
