namespace Cairn.Client;

/// <summary>The metadata of a <see cref="StripedObject"/>.</summary>
/// <param name="Size">The size of the entire striped object in bytes.</param>
/// <param name="Modified">The time of the last write, by the clock of the primary OSD that handled it.</param>
/// <param name="Version">
/// The version of its first underlying object, which changes whenever the striped object does.
/// </param>
/// <param name="ObjectCount">The number of underlying objects.</param>
/// <param name="Xattrs">The xattrs that were specified when it was written.</param>
public sealed record StripedInfo(
    long Size,
    DateTimeOffset Modified,
    ObjectVersion Version,
    int ObjectCount,
    IReadOnlyDictionary<string, byte[]> Xattrs
);
