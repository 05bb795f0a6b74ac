using Cairn.Admin.S3;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 gc`.</summary>
internal static class S3GarbageCommands
{
    private const string StatusHeader = "BUCKET|>GARBAGE|>SIZE|OLDEST|>PENDING|LAST LIFECYCLE PASS";

    public static Command Create() =>
        Group("gc", "Show and free the space of deleted objects.", DefineStatus(), DefineRun());

    private static Command DefineStatus() =>
        Define("status", "Show the garbage of each bucket, and the time of its last lifecycle pass.", ShowStatusAsync);

    private static Command DefineRun() =>
        Define(
            "run",
            "Collect garbage in this process. It needs neither a gateway nor free space.",
            Flag("--now", "Include what was deleted within the last hour. Downloads of those objects fail."),
            Flag("--pending", "Include the data of requests that killed gateways have left. Uploads in progress fail."),
            CollectAsync
        );

    private static async Task ShowStatusAsync(Invocation cli)
    {
        IReadOnlyList<S3GarbageStatus> buckets = await cli.Admin.S3Garbage.GetStatusAsync(cli.Token);
        cli.HasFailed = buckets.Any(static bucket => bucket.Problem is not null);
        await cli.Show(buckets, FormatStatus);
    }

    private static async Task CollectAsync(Invocation cli, bool now, bool pending)
    {
        S3GarbageResult result = await cli.Admin.S3Garbage.CollectAsync(now, pending, cli.Token);
        cli.HasFailed = result.Problems.Count > 0;
        await cli.Show(result, FormatResult);
    }

    private static IEnumerable<string> FormatStatus(IReadOnlyList<S3GarbageStatus> buckets)
    {
        IEnumerable<string> table = TextTable.Format(StatusHeader, buckets, static bucket =>
            [
                bucket.IsRemoved ? $"{bucket.Bucket} (removed)" : bucket.Bucket,
                bucket.Entries,
                FormatBytes(bucket.Bytes),
                FormatTime(bucket.Oldest),
                bucket.Pending,
                FormatTime(bucket.LastLifecyclePass),
            ]
        );
        IEnumerable<string> problems = buckets
            .Where(static bucket => bucket.Problem is not null)
            .Select(static bucket => $"cannot read all of the bucket '{bucket.Bucket}': {bucket.Problem}");
        return [.. table, .. problems.Select(PrintableText.Sanitize)];
    }

    private static IEnumerable<string> FormatResult(S3GarbageResult result) =>
        [
            .. result.Problems.Select(PrintableText.Sanitize),
            $"freed {FormatBytes(result.Bytes)} of {result.Entries} version(s) and part(s)",
        ];

    private static string FormatTime(DateTimeOffset? time) => FormatTimestamp(time?.ToUnixTimeMilliseconds() ?? 0);
}
