namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// The known exceptions to the tidy rules. Entries can only be removed, never added, and a test fails when one no
/// longer applies.
/// </summary>
internal static class TidyExceptions
{
    /// <summary>The directories whose files use the namespace of a parent directory.</summary>
    public static readonly HashSet<string> SharedNamespaceDirectories = new(StringComparer.Ordinal)
    {
        "Cairn.Common/Errors", // Intentional: every project uses error codes.
        "Cairn.Client/Errors", // Intentional, so that an application needs only one namespace.
    };
}
