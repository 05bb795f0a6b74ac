namespace Cairn.Maps.Snapshots;

/// <summary>A snapshot of a namespace: a point in time whose state is preserved.</summary>
/// <param name="Id">
/// The snapshot ID. IDs increase over time and are never reused. Namespaces that were snapshotted together share one.
/// </param>
/// <param name="CreatedUnixMs">
/// The creation time by the monitors' wall clock, truncated to seconds. Used for display and for schedules.
/// </param>
public readonly record struct Snapshot(ulong Id, long CreatedUnixMs);
