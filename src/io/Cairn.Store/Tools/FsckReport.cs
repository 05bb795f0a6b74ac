namespace Cairn.Store.Tools;

/// <summary>The result of an fsck run.</summary>
/// <param name="Errors">
/// The errors, each of which names the affected object or file. Empty if the store is consistent.
/// </param>
/// <param name="Notes">Informational findings, such as garbage or files left by a crash.</param>
public sealed record FsckReport(
    IReadOnlyList<string> Errors,
    IReadOnlyList<string> Notes,
    long Collections,
    long Objects,
    long DataBytes,
    long BytesVerified
)
{
    public bool IsClean => Errors.Count == 0;
}
