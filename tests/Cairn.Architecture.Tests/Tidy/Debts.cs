namespace Cairn.Architecture.Tests.Tidy;

/// <summary>What is not tidy yet. Entries only go: nothing may be added, and a test fails when one is no longer true.</summary>
internal static class Debts
{
    /// <summary>Folders whose files are in the namespace of a folder above.</summary>
    public static readonly HashSet<string> FoldersOfOneNamespace = new(StringComparer.Ordinal)
    {
        "Cairn.Common/Errors", // Intentional: every project uses error codes.
        "Cairn.Client/Errors", // No debt: an application gets along with one namespace.
    };
}
