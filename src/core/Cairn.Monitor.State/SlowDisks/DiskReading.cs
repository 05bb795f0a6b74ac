namespace Cairn.Monitor.State.SlowDisks;

/// <param name="Comparison">For a slow disk, a clause with its latency and that of its peers.</param>
internal readonly record struct DiskReading(DiskSpeed Speed, string Comparison = "");
