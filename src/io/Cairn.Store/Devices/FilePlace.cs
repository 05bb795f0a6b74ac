namespace Cairn.Store.Devices;

/// <summary>Where bytes lie in a file that is not made of other files.</summary>
internal readonly record struct FilePlace(IBlockFile File, long Offset);
