namespace Cairn.Client;

/// <summary>What is known of a <see cref="StripedObject"/>.</summary>
/// <param name="Size">The size of the whole file, in bytes.</param>
/// <param name="Modified">When it was last written, by the clock of the OSD that led the write.</param>
/// <param name="Version">The version of its first object, which changes whenever the file does.</param>
/// <param name="ObjectCount">How many objects the file is striped over.</param>
/// <param name="Xattrs">The xattrs that were given when it was written.</param>
public sealed record StripedInfo(
    long Size, DateTimeOffset Modified, ObjectVersion Version, int ObjectCount, IReadOnlyDictionary<string, byte[]> Xattrs);
