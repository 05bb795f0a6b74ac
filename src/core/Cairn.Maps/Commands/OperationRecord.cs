using Cairn.Common;

namespace Cairn.Maps.Commands;

public sealed partial class OperationRecord
{
    /// <summary>The longest outcome or wait reason that the monitors keep.</summary>
    public const int MaxMessageLength = 500;

    public bool HasEnded => Phase is OperationPhase.Completed or OperationPhase.Canceled or OperationPhase.Aborted;

    /// <summary>Whether nothing will happen until a person resumes or cancels the operation.</summary>
    public bool IsHalted => Phase is OperationPhase.Interrupted or OperationPhase.Failed;

    /// <summary>Whether a service repeats it on a schedule, and it has not succeeded since it last failed.</summary>
    public bool HasLastingError =>
        ErrorNumber != 0 && Request is { Expendable: true, Successor: OperationSuccessor.Service };

    public bool IsRunByLeader => Request is null;

    /// <summary>Whether it reads or writes a file, a device or a stream of its caller.</summary>
    public bool IsFileTransfer => Kind is OperationKind.Import or OperationKind.ImportDiff or OperationKind.Export;

    /// <summary>
    /// The command that resumes it. It has a placeholder instead of the recorded path of a file, which anyone with the
    /// owner's key can have chosen.
    /// </summary>
    public string ResumeCommand =>
        Kind switch
        {
            OperationKind.Import or OperationKind.ImportDiff => $"cairn operation resume {Id} --from FILE",
            OperationKind.Export => $"cairn operation resume {Id} --to FILE",
            _ => $"cairn operation resume {Id}",
        };

    public OperationAttempt CurrentAttempt => new() { Id = Id, Number = Attempt };

    /// <summary>The name of the kind in messages, such as "import-diff".</summary>
    public string KindName =>
        Kind switch
        {
            OperationKind.RemoveHost => "remove-host",
            OperationKind.RotateCa => "rotate-ca",
            OperationKind.ImportDiff => "import-diff",
            OperationKind.BackupRestore => "backup-restore",
            OperationKind.BackupVerify => "backup-verify",
            OperationKind.S3Maintenance => "s3-maintenance",
            OperationKind.BucketCopy => "bucket-copy",
            _ => Kind.ToString().ToLowerInvariant(),
        };

    /// <summary>Describes what the operation works on, such as "vms/db to fast/db". It may be empty.</summary>
    public string DescribeTarget()
    {
        if (IsRunByLeader)
        {
            return Host.Length > 0 ? Host : string.Join(',', Targets.Select(static target => $"osd.{target.Osd}"));
        }

        string volume = Request.Volume?.Path
            ?? PrintableText.Sanitize(Request.FindOption(OperationRequest.BucketOption) ?? "");
        string source = Request.Source?.Path ?? "";
        string backup = $"{Request.BackupTarget} {Request.Backup}".Trim();
        return Kind switch
        {
            OperationKind.Copy or OperationKind.Move => DescribeTransfer(source, volume),
            OperationKind.Import or OperationKind.ImportDiff => DescribeTransfer(Request.File, volume),
            OperationKind.Export => DescribeTransfer(DescribeExportedData(volume), Request.File),
            OperationKind.Backup or OperationKind.Mirror => DescribeTransfer(volume, backup),
            OperationKind.BackupRestore or OperationKind.BackupVerify => DescribeTransfer(backup, volume),
            OperationKind.S3Maintenance => Request.Summary,
            OperationKind.Scrub or OperationKind.BucketCopy => Request.Summary,
            _ => volume,
        };
    }

    private string DescribeExportedData(string volume)
    {
        if (!Request.IsDiff)
        {
            return volume;
        }

        string? since = Request.FindOption(OperationRequest.SinceOption);
        return since is null ? $"diff of {volume}" : $"diff of {volume} since {PrintableText.Sanitize(since)}";
    }

    private static string DescribeTransfer(string from, string to) =>
        from.Length > 0 && to.Length > 0 ? $"{from} to {to}" : from + to;
}

public sealed partial class OperationRequest
{
    public const string DiffOption = "diff";

    /// <summary>The option of a backup that names a bucket, as s3://NAME, instead of a volume.</summary>
    public const string BucketOption = "bucket";

    /// <summary>The option that names the base snapshot of an exported diff.</summary>
    public const string SinceOption = "since";

    /// <summary>Whether an export writes a diff instead of an image.</summary>
    public bool IsDiff => FindOption(DiffOption) == bool.TrueString;

    /// <summary>Returns the value of an option, or null if it is not set.</summary>
    public string? FindOption(string name) => Options.FirstOrDefault(option => option.Name == name)?.Value;

    public void AddOption(string name, string value) => Options.Add(new Wire.Option { Name = name, Value = value });
}
