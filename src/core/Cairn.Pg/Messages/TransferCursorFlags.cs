namespace Cairn.Pg.Messages;

/// <summary>
/// The byte that follows the data offset in an encoded <see cref="TransferCursor"/>. It says which of the optional
/// fields come after it.
/// </summary>
[Flags]
internal enum TransferCursorFlags : byte
{
    None = 0,
    DataDone = 1 << 0,
    HasOmapAfter = 1 << 1,
    HasSnapshot = 1 << 2,
    HasOmapKeysDone = 1 << 3,
}
