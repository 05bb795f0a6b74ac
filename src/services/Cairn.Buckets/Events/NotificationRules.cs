namespace Cairn.Buckets.Events;

/// <summary>Which events the rules of a bucket select. These are pure functions.</summary>
public static class NotificationRules
{
    private const string TypePrefix = "s3:";

    /// <summary>
    /// Returns whether a type such as "s3:ObjectCreated:*" includes one of the <see cref="EventNames"/>.
    /// </summary>
    public static bool Includes(string type, string eventName)
    {
        if (!type.StartsWith(TypePrefix, StringComparison.Ordinal))
        {
            return false;
        }

        ReadOnlySpan<char> pattern = type.AsSpan(TypePrefix.Length);
        if (pattern.EndsWith(":*", StringComparison.Ordinal))
        {
            return eventName.AsSpan().StartsWith(pattern[..^1], StringComparison.Ordinal);
        }

        return pattern.SequenceEqual(eventName);
    }

    public static bool Matches(NotificationRule rule, string eventName, string key) =>
        key.StartsWith(rule.Prefix, StringComparison.Ordinal)
        && key.EndsWith(rule.Suffix, StringComparison.Ordinal)
        && Selects(rule, eventName);

    /// <summary>Returns whether some event of some key matches both rules.</summary>
    public static bool Overlap(NotificationRule a, NotificationRule b)
    {
        bool sharePrefix =
            a.Prefix.StartsWith(b.Prefix, StringComparison.Ordinal)
            || b.Prefix.StartsWith(a.Prefix, StringComparison.Ordinal);
        bool shareSuffix =
            a.Suffix.EndsWith(b.Suffix, StringComparison.Ordinal)
            || b.Suffix.EndsWith(a.Suffix, StringComparison.Ordinal);
        return sharePrefix && shareSuffix && EventNames.All.Any(name => Selects(a, name) && Selects(b, name));
    }

    /// <summary>Returns whether any rule of a bucket names an endpoint.</summary>
    public static bool SendsTo(this BucketRecord bucket, string endpoint) =>
        bucket.Notifications.Any(rule => rule.Endpoint == endpoint);

    /// <summary>Lists the endpoints that the rules of a bucket name, each once.</summary>
    public static IEnumerable<string> ListEndpoints(this BucketRecord bucket) =>
        bucket.Notifications.Select(static rule => rule.Endpoint).Distinct();

    private static bool Selects(NotificationRule rule, string eventName) =>
        rule.Events.Any(type => Includes(type, eventName));
}
