from google.protobuf import descriptor_pb2 as _descriptor_pb2
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from typing import ClassVar as _ClassVar

DESCRIPTOR: _descriptor.FileDescriptor

class Right(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RIGHT_UNSPECIFIED: _ClassVar[Right]
    RIGHT_FIND: _ClassVar[Right]
    RIGHT_READ: _ClassVar[Right]
    RIGHT_ENQUEUE: _ClassVar[Right]
    RIGHT_CANCEL: _ClassVar[Right]
    RIGHT_WORK: _ClassVar[Right]
    RIGHT_OPERATE: _ClassVar[Right]
    RIGHT_LIMIT: _ClassVar[Right]
    RIGHT_READ_KEYS: _ClassVar[Right]
    RIGHT_MANAGE_KEYS: _ClassVar[Right]
    RIGHT_READ_CLUSTER: _ClassVar[Right]
    RIGHT_MANAGE_TENANTS: _ClassVar[Right]
    RIGHT_MANAGE_CLUSTER: _ClassVar[Right]
    RIGHT_AUDIT: _ClassVar[Right]
    RIGHT_AUTOMATE: _ClassVar[Right]
    RIGHT_READ_PAYLOADS: _ClassVar[Right]
    RIGHT_CREATE_TENANTS: _ClassVar[Right]
RIGHT_UNSPECIFIED: Right
RIGHT_FIND: Right
RIGHT_READ: Right
RIGHT_ENQUEUE: Right
RIGHT_CANCEL: Right
RIGHT_WORK: Right
RIGHT_OPERATE: Right
RIGHT_LIMIT: Right
RIGHT_READ_KEYS: Right
RIGHT_MANAGE_KEYS: Right
RIGHT_READ_CLUSTER: Right
RIGHT_MANAGE_TENANTS: Right
RIGHT_MANAGE_CLUSTER: Right
RIGHT_AUDIT: Right
RIGHT_AUTOMATE: Right
RIGHT_READ_PAYLOADS: Right
RIGHT_CREATE_TENANTS: Right
RIGHT_FIELD_NUMBER: _ClassVar[int]
right: _descriptor.FieldDescriptor
