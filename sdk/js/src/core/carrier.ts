// What an exchange needs of a runtime: a way to send one request to one address.

import type { Credentials } from "./credentials.ts"
import type { ReplyHeaders } from "./reply.ts"

export interface Message extends Pick<Credentials, "headers" | "credentials"> {
  method: string
  body?: string | Uint8Array
  /** Only a browser is ever asked to follow, because it hides the target. */
  redirect: "manual" | "follow"
}

/** A body ends with a piece that has no value. */
export interface Piece {
  value?: Uint8Array
}

export interface Body {
  read(): Piece | Promise<Piece>
  /** A carrier may pass pieces to this function while a `read` waits. */
  onPiece?: (value: Uint8Array) => void
}

/** A response whose body is still arriving. */
export interface Head {
  status: number
  headers: ReplyHeaders
  /** As in a response of `fetch`. */
  type?: string
  /** Whether the server has named the port of our socket, so no proxy lies between. */
  isDirect?: boolean
  body: Body
}

/** A request on its way. */
export interface Transfer {
  head: Promise<Head>
  abort(): void
  /** Sets whether the connection keeps the program alive, if the carrier can decide that. */
  keepProgram?(isAwaited: boolean): void
  /**
   * Makes later requests use new connections. When one has gone silent, the idle ones beside it are
   * probably dead too, and with HTTP/2 an abort does not even close it.
   */
  avoidConnections(): void
}

export type Carrier = (url: string, message: Message) => Transfer
