using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

/// <summary>`cairn mon backup`.</summary>
internal static class MonBackupCommand
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    public static Command Create()
    {
        Argument<string> file = new("file")
        {
            Description = "Destination file, or - for standard output. An existing file is replaced only after the new backup is complete.",
        };
        Command command = new("backup", "Back up the monitor state to a file. Use 'cairn-mon restore' to restore a monitor from it.")
            { file };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            bool isStandardOutput = StandardOutput.IsStandardOutputPath(cli.Get(file));
            if (!isStandardOutput)
            {
                ValidateDestination(cli.Get(file));
            }

            BackupReply reply = await cli.Monitors.CallAsync(
                (m, options) => m.BackupAsync(new BackupRequest(), options), cancellationToken);
            if (isStandardOutput)
            {
                await using Stream output = new StandardOutput();
                await output.WriteAsync(reply.File.Memory, cancellationToken);
                return;
            }

            await WriteAsync(Path.GetFullPath(cli.Get(file)), reply.File.Memory, cancellationToken);
            cli.Output.WriteLine(
                $"backed up the monitor state at epoch {reply.Epoch} to {cli.Get(file)} ({UnitFormatter.FormatBytes(reply.File.Length)})");
        });
    }

    private static void ValidateDestination(string path)
    {
        if (path.Length == 0 || Path.EndsInDirectorySeparator(path) || Directory.Exists(path))
        {
            throw new CliException(
                ErrorCode.Usage, $"'{path}' is not a file name; specify a file, such as {Path.Join(path, "monitors.backup")}");
        }

        if (Path.GetDirectoryName(Path.GetFullPath(path)) is var directory && !Directory.Exists(directory))
        {
            throw new CliException(ErrorCode.FileNotFound, $"cannot write {path}: directory {directory} does not exist");
        }
    }

    /// <summary>Writes the file atomically, so that an incomplete backup never replaces the previous one.</summary>
    private static async Task WriteAsync(string path, ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        string part = Path.Combine(Path.GetDirectoryName(path)!, $".{Path.GetRandomFileName()}.part");
        try
        {
            FileStreamOptions options = new() { Mode = FileMode.CreateNew, Access = FileAccess.Write, UnixCreateMode = OwnerOnly };
            await using (FileStream output = new(part, options))
            {
                await output.WriteAsync(bytes, cancellationToken);
                output.Flush(flushToDisk: true);
            }

            File.Move(part, path, overwrite: true);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The exception message names the temporary file, which means nothing to the user.
            throw new CliException(
                ErrorCode.IoError, $"cannot write the backup: {e.Message.Replace(part, path, StringComparison.Ordinal)}");
        }
        finally
        {
            if (File.Exists(part))
            {
                File.Delete(part);
            }
        }
    }
}
