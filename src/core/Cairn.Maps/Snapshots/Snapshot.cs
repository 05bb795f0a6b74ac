namespace Cairn.Maps.Snapshots;

/// <summary>A snapshot of a namespace: the instant whose state is preserved.</summary>
/// <param name="Id">Numbers ascend with time, and are never reused. Namespaces that were snapshotted together share one.</param>
/// <param name="CreatedUnixMs">The time by the monitors' wall clock, in whole seconds. It is for display and for schedules.</param>
public readonly record struct Snapshot(ulong Id, long CreatedUnixMs);
