using System.Diagnostics.CodeAnalysis;
using Cairn.Maps.Snapshots;

namespace Cairn.Client;

/// <summary>
/// A snapshot schedule. For example, "daily=7" takes one snapshot a day and keeps the newest seven. The period is hourly, daily, weekly,
/// monthly, yearly, or a duration such as 15m. Periods are counted in UTC, and weeks begin on Monday.
/// </summary>
public sealed record SnapshotRule
{
    internal SnapshotRule(KeepRule rule) => Rule = rule;

    internal KeepRule Rule { get; }

    /// <summary>Reads a rule as people write it.</summary>
    /// <param name="text">Such as "hourly=24".</param>
    /// <returns>The rule.</returns>
    /// <exception cref="FormatException">The text is not a rule.</exception>
    public static SnapshotRule Parse(string text) => TryParse(text, out SnapshotRule? rule) ? rule : throw new FormatException(
        $"'{text}' is no rule for snapshots: expected one such as hourly=24, daily=7 or 15m=8, with at least 10 seconds between them");

    /// <summary>Reads a rule as people write it.</summary>
    /// <param name="text">Such as "hourly=24".</param>
    /// <param name="rule">The rule.</param>
    /// <returns>False if the text is not a rule.</returns>
    public static bool TryParse(string? text, [NotNullWhen(true)] out SnapshotRule? rule)
    {
        rule = text is not null && KeepRule.TryParse(text, out KeepRule found) ? new SnapshotRule(found) : null;
        return rule is not null;
    }

    /// <summary>Returns the rule as people write it.</summary>
    public override string ToString() => Rule.ToString();
}
