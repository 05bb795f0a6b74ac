namespace Cairn.Architecture.Tests.Tidy;

/// <summary>What is not tidy yet. Entries only go: nothing may be added, and a test fails when one is no longer true.</summary>
internal static class Debts
{
    /// <summary>Folders whose files are in the namespace of a folder above.</summary>
    public static readonly HashSet<string> FoldersOfOneNamespace = new(StringComparer.Ordinal)
    {
        "Cairn.Client/Errors", // No debt: an application gets along with one namespace.
        "Cairn.Crush/Binary",
        "Cairn.Crush/Editing",
        "Cairn.Crush/Mapping",
        "Cairn.Crush/Mapping/Batch",
        "Cairn.Crush/Text",
        "Cairn.Crush/Tools",
        "Cairn.Maps/Balancing",
        "Cairn.Maps/Encoding",
        "Cairn.Maps/History",
        "Cairn.Pg/Info",
        "Cairn.Pg/Intervals",
        "Cairn.Pg/Log",
        "Cairn.Pg/Missing",
        "Cairn.Pg/Reservations",
        "Cairn.Pg/Split",
    };
}
