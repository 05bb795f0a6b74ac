namespace Cairn.Store.Devices;

/// <summary>
/// The unusable copy of a record that is stored twice, and whose other copy is good. Reading a record never repairs it,
/// because a store may be opened only for inspection.
/// </summary>
/// <param name="Record">The name of the record, with its device.</param>
/// <param name="Index">0 for the first copy, and 1 for the second.</param>
/// <param name="ReadError">The error with which reading the copy failed, if it did.</param>
/// <param name="Rewrite">Durably replaces the copy. A crash during this leaves a good copy.</param>
internal sealed record BadCopy(string Record, int Index, CopyDefect Defect, IOException? ReadError, Action Rewrite)
{
    public string Describe()
    {
        string state = Defect switch
        {
            CopyDefect.Outdated => "is not the current version",
            CopyDefect.TornOrDamaged => "is damaged, or was torn by a power loss",
            _ => "is damaged",
        };
        string cause = ReadError is null ? "" : $" ({ReadError.Message})";
        return $"copy {Index + 1} of {Record} {state}{cause}";
    }
}
