namespace Cairn.Volumes;

/// <summary>
/// The progress of an operation that copies a volume's content. Its reports are not concurrent, and the receiver must
/// not block.
/// </summary>
/// <param name="DataBytes">
/// The bytes of data that the operation has copied so far. Holes count only if they are written as zeros, as to a pipe
/// or a device. The import of a raw image counts all of its input, including the zeros that it does not store.
/// </param>
/// <param name="CompletedOffset">
/// The offset below which everything has been copied, from 0 to <paramref name="Size"/>. It starts again for each pass
/// over the volume, such as a round of a move. While a diff is imported, it stays 0 until the end.
/// </param>
/// <param name="Size">The size in bytes of the content that is being copied, including its holes.</param>
public readonly record struct CopyProgress(long DataBytes, long CompletedOffset, long Size);
