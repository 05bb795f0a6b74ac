namespace Cairn.Monitor.State.Volumes;

/// <summary>The result of following the parent links of a volume.</summary>
/// <param name="All">All known ancestors, starting with the parent.</param>
/// <param name="Needed">How many of the ancestors, starting with the parent, the content depends on.</param>
/// <param name="Damage">Why the content is unreadable, or an empty string.</param>
/// <param name="PendingPool">The pool of the next ancestor, if that is needed but has not been loaded yet.</param>
internal readonly record struct VolumeAncestry(List<CatalogVolume> All, int Needed, string Damage, long? PendingPool);
