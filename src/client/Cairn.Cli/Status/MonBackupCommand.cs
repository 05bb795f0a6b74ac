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
            Description = "Where to; - is standard output. A file that is there is replaced once the new one is whole.",
        };
        Command command = new("backup", "Writes what the monitors know to a file: 'cairn-mon restore' makes a monitor of it.") { file };
        return command.Runs(async (cli, cancellationToken) =>
        {
            if (cli.Get(file) != "-")
            {
                RequirePlace(cli.Get(file));
            }

            BackupReply reply = await cli.Monitors.CallAsync(
                (m, options) => m.BackupAsync(new BackupRequest(), options), cancellationToken);
            if (cli.Get(file) == "-")
            {
                await using Stream output = new StandardOutput();
                await output.WriteAsync(reply.File.Memory, cancellationToken);
                return;
            }

            await WriteAsync(Path.GetFullPath(cli.Get(file)), reply.File.Memory, cancellationToken);
            cli.Output.WriteLine($"map e{reply.Epoch} and all that goes with it: {Units.Bytes(reply.File.Length)} in {cli.Get(file)}");
        });
    }

    private static void RequirePlace(string path)
    {
        if (path.Length == 0 || Path.EndsInDirectorySeparator(path) || Directory.Exists(path))
        {
            throw new CliException(ErrorCode.Usage, $"'{path}' names no file: say which, as in {Path.Join(path, "monitors.backup")}");
        }

        if (Path.GetDirectoryName(Path.GetFullPath(path)) is var folder && !Directory.Exists(folder))
        {
            throw new CliException(ErrorCode.FileNotFound, $"can't write {path}: there is no folder {folder}");
        }
    }

    /// <summary>A backup that was cut off must not take the place of the last one.</summary>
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
            // The message names the temporary file, of which nobody has heard.
            throw new CliException(ErrorCode.IoError, $"can't write the backup: {e.Message.Replace(part, path, StringComparison.Ordinal)}");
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
