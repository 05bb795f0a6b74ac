using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// Commands that manage client capabilities. The syntax is that of `ceph auth`, but a client authenticates with a certificate from `cairn
/// auth issue` instead of a key.
/// </summary>
internal static class CapsCommands
{
    private static readonly Argument<string> Entity = new("entity") { Description = "Client name, for example client.backup." };

    private static readonly Argument<Capabilities> CapsArgument = new("caps")
    {
        Description =
            "Pairs of service and capability, for example: mon 'allow r' osd 'allow rw pool=backup'. Anything not listed is denied. "
            + "For volumes, give both services the same profile: 'profile volumes-read-only pool=vms' to read and export, "
            + "'profile volumes pool=vms' to also create, write and snapshot, or 'profile volumes-admin pool=vms' to also remove "
            + "snapshots, set limits and force changes. Append volume=NAME to restrict a profile to one existing volume.",
        Arity = ArgumentArity.ZeroOrMore,
        CustomParser = result =>
        {
            Capabilities caps = new();
            string[] words = [.. result.Tokens.Select(t => t.Value)];
            for (int i = 0; i < words.Length; i += 2)
            {
                if (words[i] is not ("mon" or "osd") || i + 1 == words.Length)
                {
                    result.AddError(
                        $"invalid capabilities at '{words[i]}': expected pairs of service and capability, "
                        + "such as mon 'allow r' osd 'allow rw pool=x'");
                }
                else if (words[i] == "mon")
                {
                    caps.Mon = words[i + 1];
                }
                else
                {
                    caps.Osd = words[i + 1];
                }
            }

            return caps;
        },
    };

    public static Command CreateAddCommand() =>
        new Command("add", "Add a client with the given capabilities. The client also needs a certificate (see 'cairn auth issue').")
    {
        Entity, CapsArgument,
    }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { AuthAdd = new AuthAdd { Entity = cli.Get(Entity), Caps = cli.Get(CapsArgument) } }, ct));

    public static Command CreateSetCapsCommand() =>
        new Command("caps", "Replace all capabilities of a client.") { Entity, CapsArgument }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { AuthCaps = new AuthCaps { Entity = cli.Get(Entity), Caps = cli.Get(CapsArgument) } }, ct));

    public static Command CreateRemoveCommand()
    {
        Command command = new("rm", "Remove a client's capabilities and revoke its certificates.") { Entity };
        command.Aliases.Add("del");
        return command.WithAction(
            (cli, ct) => cli.ExecuteCommandAsync(new Change { AuthRemove = new AuthRemove { Entity = cli.Get(Entity) } }, ct));
    }

    public static Command CreateGetCommand() => new Command("get", "Show a client's capabilities.") { Entity }.WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        string entity = cli.Get(Entity);
        if (!map.Auth.ContainsKey(entity) && entity != ClientCaps.Administrator)
        {
            throw new CliException(ErrorCode.ClientNotFound, $"{entity} does not exist");
        }

        CapsView caps = CapsView.From(map, entity);
        cli.Show(caps, caps.Write);
    });

    public static Command CreateListCommand()
    {
        Command command = new("ls", "List clients and their capabilities.");
        command.Aliases.Add("list");
        return command.WithAction(async (cli, ct) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(ct);
            IReadOnlyList<CapsView> all =
            [
                .. map.Auth.Keys.Append(ClientCaps.Administrator).Distinct().Order(StringComparer.Ordinal).Select(
                    e => CapsView.From(map, e)),
            ];
            cli.Show(all, output =>
            {
                foreach (CapsView caps in all)
                {
                    caps.Write(output);
                }
            });
        });
    }
}
