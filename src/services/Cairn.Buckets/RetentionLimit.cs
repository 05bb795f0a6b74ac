using System.Globalization;
using System.Xml;
using System.Xml.Linq;

namespace Cairn.Buckets;

/// <summary>The longest retention that a client can give a version, counted from its request.</summary>
/// <param name="Days">At least 1.</param>
public readonly record struct RetentionLimit(long Days)
{
    /// <summary>The default is the limit of Amazon S3, so that no application that works there is refused.</summary>
    private const int DefaultYears = 100;

    public long DurationMs => Days * TimeSpan.MillisecondsPerDay;

    public static RetentionLimit From(SettingsRecord settings) =>
        new(settings.MaxRetentionDays == 0 ? CountDays(DefaultYears) : settings.MaxRetentionDays);

    /// <summary>Returns the largest number of days that a number of consecutive years can have.</summary>
    public static long CountDays(long years)
    {
        long leapDays = (years + 3) / 4;
        return (years * 365) + leapDays;
    }

    /// <summary>Refuses a retention that ends too far in the future.</summary>
    public void Require(long retainUntilMs, long nowMs)
    {
        if (retainUntilMs - nowMs > DurationMs)
        {
            throw CreateRefusal();
        }
    }

    /// <summary>Refuses an object lock configuration whose default retention is too long.</summary>
    public void RequireDefault(XElement objectLock)
    {
        if (IsExceededByDefault(objectLock))
        {
            throw CreateRefusal();
        }
    }

    /// <summary>Returns whether a stored object lock configuration has a default retention that is too long.</summary>
    public bool IsExceededByDefault(string objectLock)
    {
        try
        {
            return IsExceededByDefault(XElement.Parse(objectLock));
        }
        catch (XmlException)
        {
            // An invalid document gives no version a retention.
            return false;
        }
    }

    /// <summary>Returns the number in the first element with a name, or 0 if there is no such number.</summary>
    private static int FindNumber(XElement document, string name)
    {
        string? text = document.Descendants().FirstOrDefault(element => element.Name.LocalName == name)?.Value;
        return int.TryParse(text, CultureInfo.InvariantCulture, out int number) ? number : 0;
    }

    private bool IsExceededByDefault(XElement objectLock) =>
        FindNumber(objectLock, "Days") > Days || CountDays(FindNumber(objectLock, "Years")) > Days;

    private S3Exception CreateRefusal() =>
        new(S3Error.InvalidRetentionPeriod, $"The administrator has limited retention periods to {Days} days.");
}
