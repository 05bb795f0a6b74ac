using System.Globalization;
using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Queries the kernel about the Unix sockets of this network namespace, which are identified by their inode numbers.
/// </summary>
/// <remarks>Source: <c>sock_diag(7)</c>. The structures are written as 32-bit words, for little-endian hosts.</remarks>
internal static class UnixSocketDiagnostics
{
    private const int NetlinkFamily = 16;
    private const int RawCloseOnExec = 3 | 0x80000;
    private const int SockDiagProtocol = 4;
    private const int DontWait = 0x40; // The kernel replies before send returns.
    private const uint SockDiagByFamily = 20;
    private const uint RequestFlag = 1 << 16;
    private const uint UnixFamily = 1;
    private const uint ShowPeer = 4;
    private const uint PeerAttribute = 8 | (2 << 16); // Its length and type.

    // These are word indexes in a reply. Its header and unix_diag_msg take four words each, and the attribute follows.
    private const int TypeWord = 1;
    private const int AttributeWord = 8;
    private const int PeerWord = 9;

    /// <returns>
    /// The inode number of the socket at the other end of a connection, or 0 if it cannot be determined.
    /// </returns>
    public static uint FindPeer(SafeHandle socket) =>
        new FileInfo($"/proc/self/fd/{socket.DangerousGetHandle()}").LinkTarget?.Split('[', ']')
            is ["socket:", var text, _]
        && uint.TryParse(text, CultureInfo.InvariantCulture, out uint inode)
            ? Query(inode) ?? 0
            : 0;

    /// <summary>Whether any process still has this socket open, even if its peer has been closed.</summary>
    public static bool IsOpen(uint inode) => inode != 0 && Query(inode) is not null;

    /// <summary>
    /// Asks the kernel for the peer of the Unix socket with this inode number, with a sock_diag(7) netlink request.
    /// </summary>
    /// <returns>The peer's inode number, 0 if there is no peer, or null if the socket was not found.</returns>
    private static uint? Query(uint inode)
    {
        using SafeFileHandle kernel = new(
            Libc.socket(NetlinkFamily, RawCloseOnExec, SockDiagProtocol),
            ownsHandle: true
        );
        if (kernel.IsInvalid || !TrySendRequest(kernel, inode))
        {
            return null;
        }

        return ReceivePeerInode(kernel);
    }

    /// <summary>Sends an nlmsghdr and a unix_diag_req, which are C structures, as 32-bit words.</summary>
    private static unsafe bool TrySendRequest(SafeFileHandle kernel, uint inode)
    {
        const uint Any = uint.MaxValue;
        const int RequestBytes = 40;
        uint* request = stackalloc uint[]
        {
            RequestBytes, // nlmsg_len
            SockDiagByFamily | RequestFlag, // nlmsg_type and nlmsg_flags
            0, // nlmsg_seq
            0, // nlmsg_pid
            UnixFamily, // sdiag_family
            Any, // udiag_states
            inode, // udiag_ino
            ShowPeer, // udiag_show
            Any, // udiag_cookie[0]
            Any, // udiag_cookie[1]
        };
        return Libc.send(kernel, (byte*)request, RequestBytes, 0) == RequestBytes;
    }

    /// <summary>Receives the kernel's reply, and reads its C structures as 32-bit words.</summary>
    /// <returns>The peer's inode number, 0 if there is no peer, or null if the socket was not found.</returns>
    private static unsafe uint? ReceivePeerInode(SafeFileHandle kernel)
    {
        const int ReplyWords = 32;
        uint* reply = stackalloc uint[ReplyWords];
        nint receivedBytes = Libc.recv(kernel, (byte*)reply, ReplyWords * sizeof(uint), DontWait);
        bool isFound = receivedBytes >= AttributeWord * sizeof(uint) && (ushort)reply[TypeWord] == SockDiagByFamily;
        if (!isFound)
        {
            return null;
        }

        bool hasPeer = receivedBytes >= (PeerWord + 1) * sizeof(uint) && reply[AttributeWord] == PeerAttribute;
        return hasPeer ? reply[PeerWord] : 0;
    }
}
