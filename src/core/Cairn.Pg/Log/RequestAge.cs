namespace Cairn.Pg.Log;

/// <summary>How long ago requests were carried out, at least: what copies of a PG tell each other, and what a store keeps.</summary>
/// <param name="UpTo">Those of the log up to this <see cref="Objects.Eversion.Version"/>; 0: all that the log has forgotten.</param>
/// <param name="AgeMs">
/// When this was said or stored. The time that it took to get here is not in it, nor that in which an OSD was off.
/// </param>
public readonly record struct RequestAge(ulong UpTo, long AgeMs);
