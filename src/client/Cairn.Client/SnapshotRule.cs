using System.Diagnostics.CodeAnalysis;
using Cairn.Maps.Snapshots;

namespace Cairn.Client;

/// <summary>
/// A rule of a snapshot schedule. For example, "daily=7" takes one snapshot a day and keeps the newest seven. The
/// period is hourly, daily, weekly, monthly, yearly, or a duration such as 15m. Periods are in UTC, and weeks begin on
/// Monday.
/// </summary>
public sealed record SnapshotRule
{
    internal SnapshotRule(RetentionRule rule) => Rule = rule;

    internal RetentionRule Rule { get; }

    /// <summary>Parses a rule.</summary>
    /// <param name="text">The text, such as "hourly=24".</param>
    /// <returns>The rule.</returns>
    /// <exception cref="FormatException">The text is not a valid rule.</exception>
    public static SnapshotRule Parse(string text)
    {
        if (!TryParse(text, out SnapshotRule? rule))
        {
            throw new FormatException(
                $"invalid snapshot rule '{text}': expected a rule such as hourly=24, daily=7 or 15m=8, "
                    + "with a period of at least 10 seconds"
            );
        }

        return rule;
    }

    /// <summary>Tries to parse a rule.</summary>
    /// <param name="text">The text, such as "hourly=24".</param>
    /// <param name="rule">The rule.</param>
    /// <returns>False if the text is not a valid rule.</returns>
    public static bool TryParse(string? text, [NotNullWhen(true)] out SnapshotRule? rule)
    {
        if (text is null || !RetentionRule.TryParse(text, out RetentionRule parsed))
        {
            rule = null;
            return false;
        }

        rule = new SnapshotRule(parsed);
        return true;
    }

    /// <summary>Returns the rule in the form that <see cref="Parse"/> accepts.</summary>
    public override string ToString() => Rule.ToString();
}
