namespace Cairn.Common;

/// <summary>Formats a list of any length for a message.</summary>
public static class NameList
{
    /// <summary>Lists the first names, and says how many are left out, as in "a, b and 3 more".</summary>
    /// <param name="names">The names, with the most important ones first.</param>
    /// <param name="maxListed">The most names to show.</param>
    /// <param name="hint">Where the reader finds the rest. It is added in parentheses if any name is left out.</param>
    public static string Abbreviate(IReadOnlyCollection<string> names, int maxListed, string? hint = null)
    {
        string listed = string.Join(", ", names.Take(maxListed));
        int omittedCount = names.Count - maxListed;
        if (omittedCount <= 0)
        {
            return listed;
        }

        string text = $"{listed} and {omittedCount} more";
        return hint is null ? text : $"{text} ({hint})";
    }
}
