using System.Net;

namespace Cairn.Buckets.Catalog;

/// <summary>The rules for the name of a new bucket.</summary>
public static class BucketNames
{
    private const int MinLength = 3;
    private const int MaxLength = 63;

    /// <exception cref="S3Exception">The name is invalid.</exception>
    public static void Validate(string name)
    {
        if (!IsValid(name))
        {
            throw new S3Exception(
                S3Error.InvalidBucketName,
                "A bucket name is 3 to 63 lowercase letters, digits, hyphens and dots, and is a valid host name."
            );
        }
    }

    private static bool IsValid(string name)
    {
        if (name.Length is < MinLength or > MaxLength)
        {
            return false;
        }

        string[] labels = name.Split('.');
        bool isIpAddress = labels.Length == 4 && IPAddress.TryParse(name, out _);
        return !isIpAddress && labels.All(IsValidLabel);
    }

    private static bool IsValidLabel(string label)
    {
        if (label == "" || label.StartsWith('-') || label.EndsWith('-'))
        {
            return false;
        }

        return label.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-');
    }
}
