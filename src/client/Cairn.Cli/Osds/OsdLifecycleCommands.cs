using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Google.Protobuf;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Osds;

/// <summary>The commands that create, destroy and remove an OSD in the map.</summary>
internal static class OsdLifecycleCommands
{
    public static Command CreateNewOsdCommand()
    {
        Argument<Guid> uuid = new("uuid")
        {
            Description = "UUID of the OSD's store. Default: a new random UUID.", Arity = ArgumentArity.ZeroOrOne,
        };
        Option<int?> id = new("--osd-id") { Description = "OSD ID to use. Default: the lowest free ID." };
        return new Command("new", "Allocate an OSD ID. Repeating the command with the same UUID returns the same ID.") { uuid,
            id }.WithAction(async (cli, ct) =>
        {
            Guid chosen = cli.Get(uuid) is var given && given != Guid.Empty ? given : Guid.NewGuid();
            Commands.OsdCreate create = new() { Uuid = ByteString.CopyFrom(chosen.ToByteArray(bigEndian: true)) };
            if (cli.Get(id) is { } requested)
            {
                create.Id = requested;
            }

            Commands.CommandResult result = await cli.Monitors.ExecuteCommandAsync(new Commands.Command { OsdCreate = create }, ct);
            cli.Show(new NewOsdView(result.Osd, chosen, result.Epoch), output => output.WriteLine($"{result.Osd} {chosen}"));
        });
    }

    public static Command CreateDestroyCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Option<bool> confirm = OsdMarkCommands.CreateConfirmOption("Confirm that the OSD's data may be permanently discarded.");
        return new Command(
            "destroy", "Mark an OSD as destroyed. Its data is discarded, but its ID and CRUSH location are kept for a replacement.") { osd,
                confirm }.WithAction(
            (cli, ct) => cli.ExecuteCommandAsync(
                new Commands.Command { OsdDestroy = new Commands.OsdDestroy { Osd = cli.Get(osd).Value, Confirm = cli.Get(confirm) } },
                ct));
    }

    public static Command CreateRemoveCommand()
    {
        Argument<string[]> osds = OsdSelector.CreateArgument();
        Option<bool> confirm = OsdMarkCommands.CreateConfirmOption("Proceed even if the OSDs may hold the only copy of some objects.");
        Command remove = new(
            "rm", "Remove OSDs from the OSD map and the CRUSH map. The OSDs must be down. If a bucket is specified, it is removed as well.")
                { osds, confirm };
        return remove.WithAction(async (cli, ct) =>
        {
            foreach (int osd in await OsdSelector.ResolveAsync(cli, cli.Get(osds), ct))
            {
                Commands.OsdRemove change = new() { Osd = osd, Confirm = cli.Get(confirm) };
                await cli.ExecuteCommandAsync(new Commands.Command { OsdRemove = change }, ct);
            }

            // Any bucket that was named is now empty, so remove it too.
            foreach (string bucket in cli.Get(osds).Where(static name => !ArgumentFactory.TryParseOsd(name, out _)))
            {
                await cli.ExecuteCommandAsync(new Commands.Command { CrushRemove = new Commands.CrushRemove { Item = bucket } }, ct);
            }
        });
    }
}

internal sealed record NewOsdView(int Osd, Guid Uuid, uint Epoch);
