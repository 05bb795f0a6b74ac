namespace Cairn.Configuration;

/// <summary>A monitor as defined by its <c>[mon.NAME]</c> section.</summary>
public sealed record MonitorMember(string Name, HostPort Address, HostPort RaftAddress);
