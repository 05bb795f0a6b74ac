namespace Cairn.Hosting;

/// <summary>A member of the monitor map, as a probed monitor has reported it.</summary>
internal readonly record struct KnownMonitor(string Address, string Name);
