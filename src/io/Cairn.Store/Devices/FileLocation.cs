namespace Cairn.Store.Devices;

/// <summary>A location in a physical file, that is, one that is not layered on another file.</summary>
internal readonly record struct FileLocation(IBlockFile File, long Offset);
