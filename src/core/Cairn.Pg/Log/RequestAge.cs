namespace Cairn.Pg.Log;

/// <summary>A lower bound on how long ago requests were applied. Copies of a PG exchange these, and the store keeps them.</summary>
/// <param name="UpTo">
/// It covers the log's requests up to this <see cref="Objects.Eversion.Version"/>. 0 means all that the log has forgotten.
/// </param>
/// <param name="AgeMs">The age when this was sent or stored. It excludes the time in transit, and the time that an OSD was off.</param>
public readonly record struct RequestAge(ulong UpTo, long AgeMs);
