using System.Buffers;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// Calls a monitor with a request that is already serialized. Serializing a large request for each call would take the
/// CPU from the tenant, which a real attacker on another host cannot do.
/// </summary>
internal static class SerializedCall
{
    private static readonly Marshaller<byte[][]> RequestMarshaller = new(WriteParts, static _ =>
        throw new NotSupportedException("a client does not parse requests")
    );

    /// <param name="parts">Serialized messages of the request's type, which the monitor merges into one.</param>
    public static async Task<TReply> SendAsync<TReply>(
        CallInvoker invoker,
        string methodName,
        MessageParser<TReply> replyParser,
        byte[][] parts,
        CallOptions options
    )
        where TReply : class, IMessage<TReply>
    {
        Marshaller<TReply> replyMarshaller = new(static reply => reply.ToByteArray(), replyParser.ParseFrom);
        Method<byte[][], TReply> method = new(
            MethodType.Unary,
            MonitorService.Descriptor.FullName,
            methodName,
            RequestMarshaller,
            replyMarshaller
        );
        return await invoker.AsyncUnaryCall(method, host: null, options, parts);
    }

    private static void WriteParts(byte[][] parts, SerializationContext context)
    {
        context.SetPayloadLength(parts.Sum(static part => part.Length));
        IBufferWriter<byte> writer = context.GetBufferWriter();
        foreach (byte[] part in parts)
        {
            writer.Write(part);
        }

        context.Complete();
    }
}
