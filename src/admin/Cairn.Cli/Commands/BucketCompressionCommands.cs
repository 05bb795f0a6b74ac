using Cairn.Admin.S3;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 bucket compression`.</summary>
internal static class BucketCompressionCommands
{
    public static Command Create() =>
        Define(
            "compression",
            "Set whether a bucket compresses new objects. Existing objects do not change.",
            Text("bucket", "Name of the bucket."),
            Switch("state", "on or off.", "on", "off"),
            (cli, bucket, isOn) => cli.ShowAsync(cli.Admin.S3Compression.SetAsync(bucket, isOn, cli.Token), Format)
        );

    private static string[] Format(S3BucketCompression setting) =>
        setting.IsCompressed
            ? [$"bucket {setting.Bucket} compresses new objects"]
            : [$"bucket {setting.Bucket} does not compress new objects"];
}
