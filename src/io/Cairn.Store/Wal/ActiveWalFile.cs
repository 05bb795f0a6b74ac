namespace Cairn.Store.Wal;

/// <summary>A WAL file that is in use: it is being written, or replay may still need it.</summary>
/// <param name="File">The file.</param>
/// <param name="FirstSequence">The sequence number with which the file's first batch starts.</param>
internal readonly record struct ActiveWalFile(WalFile File, ulong FirstSequence);
