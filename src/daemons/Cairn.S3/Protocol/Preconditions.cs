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
        // HTTP lets a read ignore an invalid date. A write must not.
        long? GetTime(string name) =>
            request[name] is not { } text
                ? null
                : TryParseHttpTime(text)
                    ?? TryParseIsoTime(text)
                    ?? (
                        request.Method is "GET" or "HEAD"
                            ? null
                            : throw new S3Exception(InvalidArgument, $"The date in {name} is invalid.")
                    );
        return new(
            request[$"{prefix}if-match"],
            request[$"{prefix}if-none-match"],
            GetTime($"{prefix}if-modified-since"),
            GetTime($"{prefix}if-unmodified-since"),
            prefix == "" ? GetTime("x-amz-if-match-last-modified-time") : null,
            prefix == "" ? S3Request.ParseCount("x-amz-if-match-size", request["x-amz-if-match-size"]) : null
        );
    }

    /// <summary>Parses a Range header.</summary>
    /// <returns>Null if it is not a single byte range, in which case S3 returns the entire object.</returns>
    public static (long Offset, long Length)? ParseRange(string? header, long size)
    {
        if (header?.Split('=', '-') is not ["bytes", var from, var to])
        {
            return null;
        }

        (long? first, long? last) = (TryParseNumber(from), TryParseNumber(to));
        (long Start, long End)? range =
            from == "" && last is { } suffix ? (Math.Max(0, size - suffix), size)
            : first is { } start && (to == "" || last >= start) ? (start, Math.Min(last ?? size, size - 1) + 1)
            : null;
        Require(range is not var (begin, end) || begin < end, InvalidRange, "The range is not satisfiable.");
        return range is null ? null : (range.Value.Start, range.Value.End - range.Value.Start);
    }

    /// <returns>Whether the client's copy is out of date.</returns>
    /// <exception cref="S3Exception">A condition has failed.</exception>
    public bool IsModified(ObjectRecord version)
    {
        long modified = version.ModifiedMs / 1000;
        Check(IfMatch is null ? !(modified > UnmodifiedSince / 1000) : Matches(IfMatch, version));
        Check((ModifiedAt / 1000 ?? modified) == modified && (Size ?? version.Size) == version.Size);
        return IfNoneMatch is null ? !(modified <= ModifiedSince / 1000) : !Matches(IfNoneMatch, version);
    }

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
            Require(this is { IfMatch: null, ModifiedAt: null, Size: null }, NoSuchKey, "The key does not exist.");
        }
    }

    private static void Check(bool holds) =>
        Require(holds, PreconditionFailed, "At least one of the preconditions did not hold.");

    private static bool Matches(string list, ObjectRecord version) =>
        list.Split(',', StringSplitOptions.TrimEntries)
            .Any(tag =>
                tag == "*"
                || (!version.IsDeleteMarker && (tag.HasPrefix("W/") ? tag[2..] : tag).Trim('"') == version.Etag)
            );
}
