namespace Cairn.Store;

/// <summary>A bad copy of the store's own metadata, which was found when the store was opened.</summary>
/// <param name="Problem">Names the copy, and says what was wrong with it.</param>
/// <param name="WasDamaged">False if the copy was only outdated, which is normal after a crash or an upgrade.</param>
/// <param name="IsRewritten">False if the file system had no space for the copy. The next start tries again.</param>
public sealed record MetadataRepair(string Problem, bool WasDamaged, bool IsRewritten);
