using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>Commands that add, move and remove items in the CRUSH hierarchy.</summary>
internal static class CrushItemCommands
{
    public static Command CreateAddCommand()
    {
        Option<string> deviceClass = new("--class")
            { Description = "Device class, such as hdd, ssd or nvme.", DefaultValueFactory = _ => "" };
        Command command =
            new("add", "Add an OSD to the CRUSH hierarchy, or update the weight and location of an existing OSD.")
                { Osd, Weight, Location, deviceClass, Force };
        command.Aliases.Add("set");
        return command.WithAction((cli, ct) => cli.ApplyPlacementChangeAsync(
            new Change
            {
                CrushAdd = new CrushAdd
                {
                    Osd = cli.Get(Osd).Value,
                    Weight = cli.Get(Weight),
                    Location = { cli.Get(Location) },
                    DeviceClass = cli.Get(deviceClass),
                    Force = cli.Get(Force),
                },
            },
            ct));
    }

    public static Command CreateAddOrMoveCommand()
    {
        Command command = new(
            "create-or-move", "Add an OSD to the CRUSH hierarchy, or move an existing OSD to the location without changing its weight.")
        {
            Osd, Weight, Location, Force,
        };
        return command.WithAction((cli, ct) => cli.ApplyPlacementChangeAsync(
            new Change
            {
                CrushCreateOrMove = new CrushCreateOrMove
                {
                    Osd = cli.Get(Osd).Value,
                    Weight = cli.Get(Weight),
                    Location = { cli.Get(Location) },
                    Force = cli.Get(Force),
                },
            },
            ct));
    }

    public static Command CreateMoveCommand() =>
        new Command("move", "Move an OSD or a bucket, with everything below it, to a new location.")
    {
        Item, Location, Force,
    }.WithAction((cli, ct) =>
    {
        CrushMove move = new() { Item = cli.Get(Item), Location = { cli.Get(Location) }, Force = cli.Get(Force) };
        return cli.ApplyPlacementChangeAsync(new Change { CrushMove = move }, ct);
    });

    public static Command CreateLinkCommand() =>
        new Command("link", "Link a bucket under an additional parent, keeping its current location.")
    {
        Item, Location, Force,
    }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(
            new Change { CrushLink = new CrushLink { Item = cli.Get(Item), Location = { cli.Get(Location) }, Force = cli.Get(Force) } },
            ct));

    public static Command CreateRemoveCommand()
    {
        Argument<string> ancestor = new("ancestor")
            { Description = "Remove the item from this parent only.", DefaultValueFactory = _ => "" };
        Command command = new("rm", "Remove an OSD or an empty bucket from the hierarchy.") { Item, ancestor, Force };
        command.Aliases.Add("remove");
        command.Aliases.Add("unlink");
        return command.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change { CrushRemove = new CrushRemove { Item = cli.Get(Item), Ancestor = cli.Get(ancestor), Force = cli.Get(Force) } },
            ct));
    }

    public static Command CreateAddBucketCommand()
    {
        Argument<string> name = CreateArgument("name", "Bucket name.");
        Argument<string> type = CreateArgument("type", "Bucket type, such as host or rack.");
        return new Command("add-bucket", "Create a bucket. If no location is given, the bucket becomes a new root.")
        {
            name, type, Location,
        }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushAddBucket = new CrushAddBucket { Name = cli.Get(name), Type = cli.Get(type), Location = { cli.Get(Location) } },
            }, ct));
    }

    public static Command CreateRenameBucketCommand()
    {
        Argument<string> name = CreateArgument("new-name", "New name of the bucket.");
        return new Command("rename-bucket", "Rename a bucket. No data is moved.") { Bucket, name }.WithAction((cli, ct) =>
        {
            CrushRenameBucket rename = new() { Bucket = cli.Get(Bucket), NewName = cli.Get(name) };
            return cli.ApplyPlacementChangeAsync(new Change { CrushRenameBucket = rename }, ct);
        });
    }

    public static Command CreateSwapBucketCommand()
    {
        Argument<string> source = CreateArgument("source", "Source bucket, such as a replacement host.");
        Argument<string> target = CreateArgument("target", "Bucket to swap with the source bucket.");
        return new Command("swap-bucket", "Swap the contents and names of two buckets.") { source, target, Force }.WithAction((cli, ct) =>
        {
            CrushSwapBuckets swap = new() { Source = cli.Get(source), Target = cli.Get(target), Force = cli.Get(Force) };
            return cli.ApplyPlacementChangeAsync(new Change { CrushSwapBuckets = swap }, ct);
        });
    }
}
