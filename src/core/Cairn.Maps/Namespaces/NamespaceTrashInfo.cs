namespace Cairn.Maps.Namespaces;

/// <summary>
/// Marks a namespace as being in the trash. It cannot be written, and the OSDs purge its objects when the retention
/// period ends.
/// </summary>
/// <param name="PurgeAtMs">
/// When the purge is scheduled, in cluster time, which wall clock changes do not affect.
/// </param>
/// <param name="TrashedUnixMs">
/// When the namespace was moved to the trash, by the monitors' wall clock. For display only.
/// </param>
/// <param name="Label">The user-visible name that the namespace had.</param>
public sealed record NamespaceTrashInfo(long PurgeAtMs, long TrashedUnixMs, string Label)
{
    /// <summary>
    /// The epoch in which the permanent removal of its objects started. If it is not set, the namespace can still be
    /// restored.
    /// </summary>
    public Epoch PurgeStartedIn { get; init; }

    public bool IsBeingDeleted => PurgeStartedIn > Epoch.None;
}
