namespace Cairn.Store.Tools;

/// <summary>What fsck found.</summary>
/// <param name="Errors">Each error is a sentence that names the object or file. There are none if the store is sound.</param>
/// <param name="Notes">Harmless findings that are worth knowing, such as garbage or leftovers of a crash.</param>
public sealed record FsckReport(
    IReadOnlyList<string> Errors, IReadOnlyList<string> Notes, long Collections, long Objects, long DataBytes, long BytesVerified)
{
    public bool IsClean => Errors.Count == 0;
}
