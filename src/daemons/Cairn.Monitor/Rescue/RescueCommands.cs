using System.CommandLine;
using Cairn.Configuration;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Rescue;

/// <summary>
/// The commands that recover from lost monitors. Each creates the folder of a monitor that needs no others for a quorum, and continues from
/// the newest map that any OSD has. They differ in what else has survived.
/// </summary>
internal static class RescueCommands
{
    private static readonly Option<string[]> Osds = new("--osd")
    {
        Description = "HOST:PORT where an OSD can be asked (osd_admin_addr), if this host has none. Can be given again.",
    };

    private static readonly Option<string[]> Maps = new("--map")
    {
        Description = "What 'cairn-osd store get-osdmap' wrote of an OSD that does not run. Can be given again.",
    };

    private static readonly Option<string[]> Skipped = new("--skip")
    {
        Description = "An OSD to take no notice of: osd.3. Can be given again.",
    };

    private static readonly Option<bool> Alone = new("--without-osds")
    {
        Description = "Go on from an older map, although no OSD can be reached that knows a newer one.",
    };

    /// <param name="load">Reads the configuration that a command line means.</param>
    /// <param name="guard">Runs a command, and turns what it throws into a sentence and an exit code.</param>
    public static IEnumerable<Command> Create(Func<ParseResult, CairnConfig> load, Func<Func<Task>, Task<int>> guard)
    {
        Argument<string> file = new("file") { Description = "What 'cairn mon backup' wrote; - is standard input." };
        Option<bool> confirm = new("--yes-i-really-mean-it") { Description = "Accept the loss that is spelled out without it." };
        yield return Of(
            new Command("restore", "Make a monitor of a backup. All others must be lost.") { file },
            async (rescue, parsed, stop) =>
            {
                string name = parsed.GetRequiredValue(file);
                await rescue.RestoreAsync(BackupFile.Decode(await ReadAsync(name, stop), name), stop);
            });
        yield return Of(
            new Command("promote", "Have a monitor that was left over go on alone. All others must be lost.") { confirm },
            (rescue, parsed, stop) => rescue.PromoteAsync(parsed.GetValue(confirm), stop));
        yield return Of(
            new Command("rebuild", "Make a monitor of what the OSDs know. All monitors must be lost."),
            (rescue, _, stop) => rescue.RestoreAsync(MonitorState.Empty, stop));

        Command Of(Command command, Func<MonitorRescue, ParseResult, CancellationToken, Task> run)
        {
            foreach (Option option in new Option[] { Osds, Maps, Skipped, Alone })
            {
                command.Options.Add(option);
            }

            command.SetAction((parsed, stop) => guard(async () =>
            {
                RescueSources sources = new(
                    parsed.GetValue(Osds) ?? [], parsed.GetValue(Maps) ?? [], [.. parsed.GetValue(Skipped) ?? []], parsed.GetValue(Alone));
                await run(new MonitorRescue(load(parsed), sources, TimeProvider.System, Console.Out), parsed, stop);
            }));
            return command;
        }
    }

    private static async Task<byte[]> ReadAsync(string file, CancellationToken cancellationToken)
    {
        if (file != "-")
        {
            return await File.ReadAllBytesAsync(file, cancellationToken);
        }

        await using Stream input = Console.OpenStandardInput();
        using MemoryStream bytes = new();
        await input.CopyToAsync(bytes, cancellationToken);
        return bytes.ToArray();
    }
}

/// <summary>Where to look for maps.</summary>
/// <param name="Osds">Addresses of OSDs that run.</param>
/// <param name="Files">Files with the maps of stopped OSDs.</param>
/// <param name="Skipped">The names of OSDs to ignore.</param>
/// <param name="MayGoWithout">Whether to go on though none has a map.</param>
internal sealed record RescueSources(string[] Osds, string[] Files, HashSet<string> Skipped, bool MayGoWithout);
