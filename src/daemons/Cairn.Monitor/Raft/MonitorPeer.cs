using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Monitor.Raft;

/// <summary>A monitor of the cluster: where it serves gRPC, and where it speaks Raft.</summary>
internal sealed record MonitorPeer(string Name, HostPort Address, HostPort RaftAddress)
{
    public static MonitorPeer Of(MonitorEntry entry) => new(entry.Name, HostPort.Parse(entry.Address), HostPort.Parse(entry.RaftAddress));

    public MonitorEntry ToEntry() => new(Name, Address.ToString(), RaftAddress.ToString());
}
