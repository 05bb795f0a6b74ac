using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Describes scrubs for the operation table. A request lists its PGs by ID, because the name of a pool or an OSD can
/// stand for other PGs by the time of a later attempt.
/// </summary>
internal static class ScrubRequests
{
    private const string DepthOption = "depth";

    /// <summary>A list such as "1.0+127 2.1f", in which a number after a PG counts the PGs that follow it.</summary>
    private const string PgsOption = "pgs";

    private const int MaxListLength = 7500;
    private const int MaxNamedTargets = 3;

    public static OperationRequest Create(IReadOnlyCollection<string> targets, IEnumerable<PgId> pgs, ScrubDepth depth)
    {
        string list = string.Join(' ', FormatRanges([.. pgs]));
        if (list.Length > MaxListLength)
        {
            throw new AdminException(
                ErrorCode.LimitExceeded,
                "one scrub cannot list that many separate PGs; name whole pools, or fewer OSDs or PGs at a time"
            );
        }

        OperationRequest request = new()
        {
            Kind = OperationKind.Scrub,
            Successor = OperationSuccessor.Worker,
            Summary = $"{DescribeTargets(targets)} ({depth.ToString().ToLowerInvariant()})",
        };
        request.AddOption(DepthOption, depth.ToString());
        request.AddOption(PgsOption, list);
        return request;
    }

    public static ScrubDepth GetDepth(OperationRequest request) =>
        Enum.Parse<ScrubDepth>(GetOption(request, DepthOption));

    /// <summary>Returns the PGs, in the same order for every attempt.</summary>
    public static PgId[] GetPgs(OperationRequest request)
    {
        string[] ranges = GetOption(request, PgsOption).Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return [.. ranges.SelectMany(ParseRange)];
    }

    private static string GetOption(OperationRequest request, string name) =>
        request.FindOption(name) ?? throw new AdminException(ErrorCode.InvalidArgument, $"the scrub has no '{name}'");

    private static string DescribeTargets(IReadOnlyCollection<string> targets) =>
        targets.Count switch
        {
            0 => "all PGs",
            <= MaxNamedTargets => string.Join(',', targets),
            _ => $"{targets.First()} and {targets.Count - 1} more",
        };

    private static IEnumerable<string> FormatRanges(SortedSet<PgId> remaining)
    {
        while (remaining.Count > 0)
        {
            PgId first = remaining.Min;
            uint count = 0;
            while (count <= ushort.MaxValue && remaining.Remove(new PgId(first.Pool, first.Seed + count)))
            {
                count++;
            }

            yield return count == 1 ? $"{first}" : $"{first}+{count - 1}";
        }
    }

    private static IEnumerable<PgId> ParseRange(string range)
    {
        string[] parts = range.Split('+', 2);
        if (!PgId.TryParse(parts[0], out PgId first))
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"'{range}' is not a range of PGs");
        }

        int following = parts.Length == 1 ? 0 : ushort.Parse(parts[1], CultureInfo.InvariantCulture);
        return Enumerable.Range(0, following + 1).Select(offset => new PgId(first.Pool, first.Seed + (uint)offset));
    }
}
