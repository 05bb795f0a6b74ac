namespace Cairn.Pg.Log;

/// <summary>
/// A lower bound on how long ago requests were applied. Replicas exchange these ages and persist them.
/// </summary>
/// <param name="UpTo">
/// The <see cref="Objects.Eversion.Version"/> up to which the age applies. 0 means all requests that the log no longer
/// tracks.
/// </param>
/// <param name="AgeMs">
/// The age when it was sent or stored. It excludes time in transit and time during which an OSD was stopped.
/// </param>
public readonly record struct RequestAge(ulong UpTo, long AgeMs);
