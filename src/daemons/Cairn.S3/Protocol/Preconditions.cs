namespace Cairn.S3.Protocol;

/// <summary>The conditional headers of a request.</summary>
/// <remarks>
/// Source: RFC 9110, section 13, and Amazon S3 User Guide, "Add preconditions to S3 operations with conditional
/// requests".
/// </remarks>
internal sealed record Preconditions(
    string? IfMatch = null,
    string? IfNoneMatch = null,
    long? ModifiedSince = null,
    long? UnmodifiedSince = null,
    long? ModifiedAt = null,
    long? Size = null
)
{
    public static readonly Preconditions None = new();

    /// <param name="prefix">"x-amz-copy-source-" for the conditions on the source of a copy.</param>
    public static Preconditions Parse(S3Request request, string prefix = "")
    {
        long? modifiedSince = ParseTime(request, $"{prefix}if-modified-since");
        long? unmodifiedSince = ParseTime(request, $"{prefix}if-unmodified-since");

        // The source of a copy does not have the conditions on the exact time and size.
        long? modifiedAt = null;
        long? size = null;
        if (prefix == "")
        {
            modifiedAt = ParseTime(request, "x-amz-if-match-last-modified-time");
            size = S3Request.ParseCount("x-amz-if-match-size", request["x-amz-if-match-size"]);
        }

        string? ifMatch = request[$"{prefix}if-match"];
        string? ifNoneMatch = request[$"{prefix}if-none-match"];
        return new Preconditions(ifMatch, ifNoneMatch, modifiedSince, unmodifiedSince, modifiedAt, size);
    }

    /// <summary>Parses a Range header.</summary>
    /// <returns>Null if it is not a single byte range, in which case S3 returns the entire object.</returns>
    public static (long Offset, long Length)? ParseRange(string? header, long size)
    {
        if (header?.Split('=', '-') is not ["bytes", var from, var to])
        {
            return null;
        }

        long? first = TryParseNumber(from);
        long? last = TryParseNumber(to);

        // The form bytes=-N asks for the last N bytes.
        if (from == "" && last is not null)
        {
            return ToOffsetAndLength(start: Math.Max(0, size - last.Value), exclusiveEnd: size);
        }

        // The form bytes=FIRST- extends to the end of the object.
        if (first is not null && to == "")
        {
            return ToOffsetAndLength(start: first.Value, exclusiveEnd: size);
        }

        // The form bytes=FIRST-LAST includes the last byte, but extends at most to the end of the object.
        if (first is not null && last is not null && first.Value <= last.Value)
        {
            long lastExisting = Math.Min(last.Value, size - 1);
            return ToOffsetAndLength(start: first.Value, exclusiveEnd: lastExisting + 1);
        }

        return null;
    }

    private static (long Offset, long Length) ToOffsetAndLength(long start, long exclusiveEnd)
    {
        Require(start < exclusiveEnd, InvalidRange, "The range is not satisfiable.");
        return (start, exclusiveEnd - start);
    }

    /// <summary>
    /// Evaluates the conditions. Times are compared in whole seconds, and a condition on the ETag overrides the
    /// corresponding one on the date.
    /// </summary>
    /// <returns>Whether the client's copy is out of date.</returns>
    /// <exception cref="S3Exception">A condition has failed.</exception>
    public bool IsModified(ObjectRecord version)
    {
        RequireUnchanged(version);

        // The remaining conditions only decide whether the client's copy is still current.
        if (IfNoneMatch is not null)
        {
            return !Matches(IfNoneMatch, version);
        }

        long modifiedSeconds = version.ModifiedMs / 1000;
        return ModifiedSince is null || modifiedSeconds > ModifiedSince / 1000;
    }

    /// <summary>Requires every condition to hold, including those for which a GET would return 304.</summary>
    public void CheckExisting(ObjectRecord version) => Check(IsModified(version));

    /// <summary>Checks the version that a write replaces. A delete marker counts as no object.</summary>
    public void CheckWrite(ObjectRecord? latest)
    {
        if (latest is { IsDeleteMarker: false })
        {
            CheckExisting(latest);
        }
        else
        {
            bool needsObject = IfMatch is not null || ModifiedAt is not null || Size is not null;
            Require(!needsObject, NoSuchKey, "The key does not exist.");
        }
    }

    private static long? ParseTime(S3Request request, string header)
    {
        string? text = request[header];
        if (text is null)
        {
            return null;
        }

        // HTTP lets a read ignore an invalid date. A write must not.
        long? timeMs = TryParseHttpTime(text) ?? TryParseIsoTime(text);
        bool isRead = request.Method is "GET" or "HEAD";
        if (timeMs is null && !isRead)
        {
            throw new S3Exception(InvalidArgument, $"The date in {header} is invalid.");
        }

        return timeMs;
    }

    private static void Check(bool holds) =>
        Require(holds, PreconditionFailed, "At least one of the preconditions did not hold.");

    /// <summary>Whether a list of ETags contains * or the ETag of the version.</summary>
    private static bool Matches(string list, ObjectRecord version)
    {
        foreach (string tag in list.Split(',', StringSplitOptions.TrimEntries))
        {
            if (tag == "*")
            {
                return true;
            }

            string strongTag = tag.HasPrefix("W/") ? tag[2..] : tag;
            if (!version.IsDeleteMarker && strongTag.Trim('"') == version.Etag)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Refuses the request unless a version has the ETag, the time and the size that the client expects.
    /// </summary>
    private void RequireUnchanged(ObjectRecord version)
    {
        long modifiedSeconds = version.ModifiedMs / 1000;
        if (IfMatch is not null)
        {
            Check(Matches(IfMatch, version));
        }
        else if (UnmodifiedSince is not null)
        {
            Check(modifiedSeconds <= UnmodifiedSince / 1000);
        }

        Check(ModifiedAt is null || modifiedSeconds == ModifiedAt / 1000);
        Check(Size is null || version.Size == Size);
    }
}
