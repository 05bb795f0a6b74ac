using System.CommandLine;
using System.Globalization;
using System.Net;
using Cairn.Cli.Shell;
using Cairn.Configuration;
using MonAdd = Cairn.Maps.Commands.MonAdd;
using MonRemove = Cairn.Maps.Commands.MonRemove;

namespace Cairn.Cli.Status;

/// <summary>
/// `cairn mon add`, `mon rm` and `mon replace`: change the monitor membership. Running monitors, OSDs and clients learn of changes
/// automatically.
/// </summary>
internal static class MonMemberCommands
{
    private const int DefaultPort = 3300;

    public static Command CreateAddCommand() => CreateMembershipCommand(
        "add",
        "Add a monitor to the cluster. It joins the quorum once it is running and has caught up. To add and start a monitor in one step, "
        + "run 'cairn-bootstrap-mon' on its host.",
        moves: false);

    public static Command CreateReplaceCommand() => CreateMembershipCommand(
        "replace",
        "Move a monitor to a new address or host. The new instance replaces the old one after starting and catching up with the quorum.",
        moves: true);

    public static Command CreateRemoveCommand()
    {
        Argument<string> name = new("name") { Description = "Monitor name, for example c." };
        return new Command("rm", "Remove a monitor from the cluster. The removed monitor's daemon exits automatically.")
            { name }.WithAction((cli, cancellationToken) =>
            cli.ExecuteCommandAsync(
                new Maps.Commands.Command { MonRemove = new MonRemove { Name = ParseName(cli.Get(name)) } }, cancellationToken));
    }

    private static Command CreateMembershipCommand(string verb, string description, bool moves)
    {
        Argument<string> name = new("name") { Description = "Monitor name, for example d." };
        Argument<string> address = new("address")
        {
            Description = $"Address that the monitor listens on, as HOST or HOST:PORT. Default port: {DefaultPort}.",
        };
        Option<string?> raft = new("--raft")
        {
            Description = "Address for Raft traffic between monitors. Default: the monitor's address, with the port number plus 1.",
            HelpName = "HOST:PORT",
        };
        return new Command(verb, description) { name, address, raft }.WithAction((cli, cancellationToken) =>
        {
            HostPort serviceAddress = ParseAddress(cli.Get(address));
            HostPort raftAddress = cli.Get(raft) is { } given
                ? ParseAddress(given)
                : serviceAddress with { Port = serviceAddress.Port + 1 };
            MonAdd add = new()
            {
                Name = ParseName(cli.Get(name)), Address = serviceAddress.ToString(), RaftAddress = raftAddress.ToString(), IsMove = moves,
            };
            return cli.ExecuteCommandAsync(new Maps.Commands.Command { MonAdd = add }, cancellationToken);
        });
    }

    /// <summary>Accepts "d" or "mon.d".</summary>
    private static string ParseName(string text) => text.StartsWith("mon.", StringComparison.Ordinal) ? text[4..] : text;

    private static HostPort ParseAddress(string text) =>
        (HostPort.TryParse(text, out HostPort address)
            || HostPort.TryParse(string.Create(CultureInfo.InvariantCulture, $"{text}:{DefaultPort}"), out address))
        && !IsMalformedIPv4(address.Host)
            ? address
            : throw new CliException(
                ErrorCode.Usage, $"invalid address '{text}': expected HOST or HOST:PORT, with an IPv6 address in brackets");

    /// <summary>
    /// Detects a malformed IPv4 address. A host name never consists only of digits and dots, but 999.1.1.1 would otherwise be accepted as
    /// one, and 10.0.1 would be parsed as 10.0.0.1.
    /// </summary>
    private static bool IsMalformedIPv4(string host) =>
        host.All(static c => c == '.' || char.IsAsciiDigit(c)) && !(IPAddress.TryParse(host, out IPAddress? ip) && ip.ToString() == host);
}
